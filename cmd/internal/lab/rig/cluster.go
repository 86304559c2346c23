// Package rig starts clusters of real processes on loopback, for tests. Clusters in virtual time are the worlds in the tests of rootd.
package rig

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
)

// patience limits each wait, so that a test fails with its own message and not at the timeout of go test.
const patience = 3 * time.Minute

// Cluster is a cluster of real processes. They are killed at the end of the test. A method that fails ends the test.
type Cluster struct {
	*testing.T
	Ctx     context.Context
	Rootd   string // the program of new machines
	Members []*procs.Member
	Prepare []func(*procs.Member) // change each new machine
}

// New returns a cluster without members.
func New(t *testing.T, rootd string, prepare ...func(*procs.Member)) Cluster {
	return Cluster{T: t, Ctx: t.Context(), Rootd: rootd, Prepare: prepare}
}

// Machine prepares a machine that is no member yet.
func (c *Cluster) Machine(name string) *procs.Member {
	c.Helper()
	m := procs.MemberTest(c.T, c.Rootd, "-name", name)
	for _, prepare := range c.Prepare {
		prepare(m)
	}
	return m
}

// Start starts a machine, and waits until it is ready.
func (c *Cluster) Start(m *procs.Member) {
	c.Helper()
	if err := m.Start(); err != nil {
		c.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(c.Ctx, patience)
	defer cancel()
	if err := m.WaitReady(ctx); err != nil {
		c.Fatal(err)
	}
}

// Grow starts a further member, named m1, m2 and so on. The first one founds the cluster.
func (c *Cluster) Grow() *procs.Member {
	c.Helper()
	m := c.Machine(fmt.Sprint("m", len(c.Members)+1))
	if len(c.Members) > 0 {
		c.Join(m, 0)
	}
	c.Members = append(c.Members, m)
	c.Start(m)
	return m
}

// Admin returns a client of the member with an index.
func (c *Cluster) Admin(member int) *admin.Client {
	client := admin.NewClient(c.Members[member].Socket())
	c.Cleanup(client.Close)
	return client
}

// Token returns a join token from the member with an index.
func (c *Cluster) Token(member int) string {
	c.Helper()
	made, err := c.Admin(member).CreateToken(c.Ctx, admin.TokenRequest{})
	if err != nil {
		c.Fatal(err)
	}
	return made.Text
}

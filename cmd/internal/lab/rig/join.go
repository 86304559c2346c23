package rig

import (
	"context"
	"net/netip"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/join"
)

// Join joins a machine through the member with an index. It does not start it.
func (c *Cluster) Join(m *procs.Member, via int) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Ctx, patience)
	defer cancel()
	name := m.Args[1] // see [Cluster.Machine]
	if err := JoinWith(ctx, m, name, c.Token(via)); err != nil {
		c.Fatal(err)
	}
}

// JoinWith joins a machine with a token. It does what rootctl join does, without a process.
func JoinWith(ctx context.Context, m *procs.Member, name, text string) error {
	token, err := join.ParseToken(text)
	if err != nil {
		return err
	}
	dir, err := datadir.BeginJoin(m.DataDir, token.CA, time.Now())
	if err != nil {
		return err
	}
	defer dir.Close()
	r, err := join.Join(ctx, join.Options{
		Token: token, Key: dir.Key, Name: name, Address: m.Cluster.String(), Endpoints: []netip.AddrPort{m.UDP}, Version: "test", Feature: build.FeatureLevel,
	})
	if err != nil {
		return err
	}
	joined, err := dir.Finish(datadir.Joined{
		Name: name, Address: m.Cluster.String(), Endpoints: []netip.AddrPort{m.UDP}, ClusterName: r.Offer.ClusterName, Keys: r.Keys,
		Authority: r.Authority, Identity: r.Identity, Planet: r.Offer.Planet, PlanetKey: r.PlanetKey, Now: time.Now(),
	})
	if err != nil {
		return err
	}
	return joined.Close()
}

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// machine is what an operator has: rootctl, a data directory, and a rootd on loopback.
type machine struct {
	*procs.Member
	t             *testing.T
	name, rootctl string
}

func newMachine(t *testing.T, name string) *machine {
	t.Helper()
	needProcesses(t)
	bin := procs.Build(t, "../../../rootd", "../../../rootctl")
	m := procs.MemberTest(t, filepath.Join(bin, "rootd"), "-frontends-listen", "off", "-console-listen", "off", "-udp-workers", "1")
	return &machine{m, t, name, filepath.Join(bin, "rootctl")}
}

// firstMember returns the first member of a new cluster.
func firstMember(t *testing.T, name string) *machine {
	t.Helper()
	m := newMachine(t, name)
	m.must("init", "--name", name, "--endpoint", m.UDP.String())
	m.start()
	return m
}

// at returns the flags that init --from and join need, because all machines have one address.
func (m *machine) at(args ...string) []string {
	return append(args, "--name", m.name, "--endpoint", m.UDP.String(), "--address", m.Cluster.String(), "--yes")
}

func (m *machine) recoveryKey() string { return filepath.Join(m.DataDir, datadir.FileRecoveryKey) }

func (m *machine) start() {
	m.t.Helper()
	if err := errors.Join(m.Start(), eventually(m.t.Context(), "start "+m.name, m.WaitReady)); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, m.rootctl, append(args, "--data-dir", m.DataDir)...)
}

func (m *machine) run(args ...string) (string, error) {
	output, err := m.command(m.t.Context(), args...).CombinedOutput()
	return string(output), err
}

func (m *machine) must(args ...string) string {
	m.t.Helper()
	output, err := m.run(args...)
	if err != nil {
		m.t.Fatalf("%s: rootctl %q: %v\n%s", m.name, args, err, output)
	}
	return output
}

func (m *machine) refuses(why string, args ...string) {
	m.t.Helper()
	if output, err := m.run(args...); err == nil || !strings.Contains(output, why) {
		m.t.Fatalf("%s: rootctl %q: %v, want a failure with %q\n%s", m.name, args, err, why, output)
	}
}

// says checks the output of a command that succeeds.
func (m *machine) says(text string, args ...string) {
	m.t.Helper()
	if output := m.must(args...); !strings.Contains(output, text) {
		m.t.Fatalf("%s: rootctl %q does not say %q:\n%s", m.name, args, text, output)
	}
}

// awaitOutput repeats a command until it says something, whether it succeeds or not.
func (m *machine) awaitOutput(text string, args ...string) {
	m.t.Helper()
	m.await(func(context.Context) error {
		if output, _ := m.run(args...); !strings.Contains(output, text) {
			return fmt.Errorf("rootctl %q does not say %q:\n%s", args, text, output)
		}
		return nil
	})
}

// awaitSuccess repeats a command until it succeeds.
func (m *machine) awaitSuccess(args ...string) {
	m.t.Helper()
	m.await(func(context.Context) error {
		if output, err := m.run(args...); err != nil {
			return fmt.Errorf("rootctl %q: %w\n%s", args, err, output)
		}
		return nil
	})
}

func (m *machine) await(check func(context.Context) error) {
	m.t.Helper()
	if err := eventually(m.t.Context(), m.name, check); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) token(flags ...string) string {
	m.t.Helper()
	output, err := m.command(m.t.Context(), append([]string{"token", "create", "-o", "json"}, flags...)...).Output()
	var made struct{ Token string }
	if err := errors.Join(err, json.Unmarshal(output, &made)); err != nil {
		m.t.Fatalf("create a token: %v\n%s", err, output)
	}
	return made.Token
}

func (m *machine) admin() *admin.Client {
	c := admin.NewClient(m.Socket())
	m.t.Cleanup(c.Close)
	return c
}

func (m *machine) status() *admin.Status {
	m.t.Helper()
	s, err := m.admin().Status(m.t.Context())
	if err != nil {
		m.t.Fatal(err)
	}
	return s
}

// awaitCopies waits until there are so many copies, and each has an archive and all changes.
func (m *machine) awaitCopies(n int) {
	m.t.Helper()
	c := m.admin()
	m.await(func(ctx context.Context) error {
		s, err := c.BackupStatus(ctx)
		if err != nil {
			return err
		}
		whole := 0
		for _, c := range s.Copies {
			if !c.Archive.IsZero() && c.Behind == 0 && c.Problem == "" {
				whole++
			}
		}
		if whole != n {
			return fmt.Errorf("want %d whole copies: %+v", n, s.Copies)
		}
		return nil
	})
}

const firstDevice = vl1.Address(0x1000000001)

// authorized returns the devices that are in the only network.
func (m *machine) authorized() (all []vl1.Address) {
	m.t.Helper()
	c := m.admin()
	networks, err := c.Networks(m.t.Context())
	if err != nil || len(networks) != 1 {
		m.t.Fatalf("networks %+v, %v", networks, err)
	}
	if err := c.Devices(m.t.Context(), networks[0].ID, "", func(d *admin.Device) error {
		if d.Authorized {
			all = append(all, d.Address)
		}
		return nil
	}); err != nil {
		m.t.Fatal(err)
	}
	return all
}

func (m *machine) hasAuthorized(want ...vl1.Address) {
	m.t.Helper()
	if got := m.authorized(); !slices.Equal(got, want) {
		m.t.Fatalf("%s has authorized %v, want %v", m.name, got, want)
	}
}

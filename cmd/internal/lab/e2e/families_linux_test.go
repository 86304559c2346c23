package e2e_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
)

// machineWith returns a member in a namespace of its own with 10.92.0.n, fd92::n or both, and the programs of that machine.
func (b binaries) machineWith(t *testing.T, n int, v4, v6 bool) (*procs.Member, binaries) {
	t.Helper()
	m := procs.MemberTest(t, b.rootd())
	machine := separate(t, m, n)
	if v6 {
		ipOn(t, machine, fmt.Sprintf("addr add fd92::%d/64 dev eth0 nodad", n))
	}
	if !v4 {
		ipOn(t, machine, fmt.Sprintf("addr del 10.92.0.%d/24 dev eth0", n))
	}
	return m, binaries{filepath.Dir(programOn(t, machine, b.rootctl()))}
}

func newToken(t *testing.T, c *admin.Client, r admin.TokenRequest) string {
	t.Helper()
	token, err := c.CreateToken(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return token.Text
}

// TestOnlyIPv6: machines with only IPv6 become a member and the second cluster, without any setting. One with only IPv4 is refused then.
func TestOnlyIPv6(t *testing.T) {
	t.Parallel()
	b, inside := isolated(t, nil, nil)
	if !inside {
		return
	}
	addHub(t)
	both, _ := b.machineWith(t, 1, true, true)
	first := startAt(t, both, "-name", "both")

	six, atSix := b.machineWith(t, 2, false, true)
	atSix.ctl(t, six, "join", newToken(t, first, admin.TokenRequest{}), "--name", "six", "--yes", "--wait", "0")
	second := startAt(t, six)
	bob, atBob := b.machineWith(t, 3, false, true)
	atBob.ctl(t, bob, "join", newToken(t, first, admin.TokenRequest{SecondCluster: true}), "--name", "bob", "--yes", "--wait", "0")
	partner := startAt(t, bob)

	eventually(t, "a leader with only IPv6", func() bool {
		_, err := first.TransferLeadership(t.Context(), "six")
		return err == nil
	})
	eventually(t, "probes over IPv6 only, and the address of the first member unchanged", func() bool {
		all, err := second.Members(t.Context())
		if err != nil {
			return false
		}
		m := &all.Members[0]
		wrong := func(r admin.Reach) bool { return r.Asked != r.Endpoint.Addr().Is6() || r.OK != r.Asked }
		return m.Address == "10.92.0.1:9995" && m.Epoch == 1 && len(m.Reach) == 2 && !slices.ContainsFunc(m.Reach, wrong)
	})
	eventually(t, "no problems, as with a link that lacks UDP, and backups of Bob at both members", func() bool {
		for _, c := range []*admin.Client{first, second, partner} {
			s, err := c.Status(t.Context())
			if err != nil || len(s.Problems) > 0 || s.Partner == nil || !s.Partner.Answers {
				return false
			}
		}
		backups, err := partner.BackupStatus(t.Context())
		return err == nil && len(slices.DeleteFunc(backups.Copies, func(c admin.BackupCopy) bool { return !c.Survives || c.Archive.IsZero() })) == 2
	})

	four, atFour := b.machineWith(t, 4, true, false)
	args := []string{"join", newToken(t, first, admin.TokenRequest{}), "--name", "four", "--yes", "--data-dir", four.DataDir}
	p := procs.StartTest(t, procs.Command{Path: atFour.rootctl(), Args: args})
	if code, _ := p.Wait(deadline(t)); code == 0 || !strings.Contains(p.Output(), "server six has only IPv6, and this machine only IPv4") {
		t.Errorf("exit code %d:\n%s", code, p.Output())
	}
}

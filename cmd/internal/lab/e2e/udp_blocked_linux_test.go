package e2e_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/rig"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// TestUDPBlocked runs three members, each in its own network namespace. One is behind a path that drops packets of more than 1400 bytes.
// Then a firewall blocks UDP between the other two. Packets between their peers must use TCP, and the status must name the port to open.
func TestUDPBlocked(t *testing.T) {
	t.Parallel()
	if b, inside := isolated(t, nil, nil); inside {
		b.udpBlocked(t)
	}
}

// separate gives a member a machine of its own, vN at 10.92.0.N.
func separate(t *testing.T, m *procs.Member, n int) *internet.Machine {
	t.Helper()
	machine, at := newMachine(t, fmt.Sprint("v", n)), netip.AddrFrom4([4]byte{10, 92, 0, byte(n)})
	plug(t, machine, at.String())
	ipOn(t, machine, "rule add pref 100 lookup local", "rule del pref 0") // so that the firewall rules come first
	m.Binary = programOn(t, machine, m.Binary)
	m.UDP, m.HTTP, m.Cluster = netip.AddrPortFrom(at, 9993), netip.AddrPortFrom(at, 9994), netip.AddrPortFrom(at, 9995)
	return machine
}

func (b binaries) udpBlocked(t *testing.T) {
	addHub(t, "10.92.0.254")
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	f := &fleet{rig.New(t, b.rootd())}
	var machines []*internet.Machine
	for i, name := range []string{"fra1", "ams1", "lon1"} {
		m := procs.MemberTest(t, b.rootd(), "-name", name)
		machines = append(machines, separate(t, m, i+1))
		if i > 0 {
			made, err := f.Admin(0).CreateToken(ctx, admin.TokenRequest{Note: name})
			if err != nil {
				t.Fatal(err)
			}
			if err := rig.JoinWith(ctx, m, name, made.Text); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.Start(); err != nil {
			t.Fatal(err)
		}
		if err := m.WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
		f.Members = append(f.Members, m)
	}
	f.WaitMembers("fra1 up voter", "ams1 up voter", "lon1 up voter")
	planet := readPlanet(t, f.Members[0])
	peers := make([]*device, len(f.Members))
	for i := range peers {
		peers[i] = f.device(i, planet, i)
		peers[i].hello(t)
		for _, m := range f.Members {
			waitKnown(t, m, peers[i].id.Address)
		}
	}
	recovers := func(from string) {
		t.Helper()
		lost := 0
		eventually(t, "3 s without a lost frame after "+from, func() bool {
			n := relays(ctx, peers, 3*time.Second)
			lost += n
			return n == 0
		})
		t.Logf("figure: %d frames lost after %s", lost, from)
	}
	recovers("the start") // a peer is in the log before it is attached, and the link needs keys

	// The bridge drops larger packets silently.
	run(t, "ip link set v3 mtu 1400")
	recovers("the path became narrow")
	for i, want := range map[int]string{0: `rootd_link_packet_size_bytes{member="lon1"} 1400`, 2: `rootd_link_packet_size_bytes{member="fra1"} 1400`} {
		eventually(t, want, func() bool { return strings.Contains(f.metrics(i), want) })
	}

	ipOn(t, machines[0], "rule add pref 1 iif eth0 from 10.92.0.2 ipproto udp blackhole")
	ipOn(t, machines[1], "rule add pref 1 iif eth0 from 10.92.0.1 ipproto udp blackhole")
	recovers("the block began")
	for i, want := range []string{
		"UDP between fra1 and ams1 is blocked; relays use TCP. Open UDP port 9995 on fra1 and ams1",
		"UDP between ams1 and fra1 is blocked; relays use TCP. Open UDP port 9995 on ams1 and fra1",
	} {
		if err := f.Members[i].Process().WaitOutput(ctx, want); err != nil {
			t.Fatal(err)
		}
		eventually(t, "status reports: "+want, func() bool { return strings.Contains(b.status(t, f.Members[i]), want) })
	}
	f.waitHealthy(2)
	f.WaitMembers("fra1 up voter", "ams1 up voter", "lon1 up voter")

	ipOn(t, machines[0], "rule del pref 1")
	ipOn(t, machines[1], "rule del pref 1")
	began := time.Now()
	f.waitHealthy(0)
	t.Logf("figure: no problem is reported %v after the block has ended", time.Since(began).Round(100*time.Millisecond))
	recovers("the block ended")

	// Without a quorum a member serves its peers, but is not ready after a restart. The status must not contradict itself.
	for _, m := range f.Members {
		m.Kill()
	}
	f.start(0)
	eventually(t, "it answers without a leader", func() bool {
		output := b.status(t, f.Members[0])
		return strings.Contains(output, "devices are served from the last known state") &&
			strings.Contains(output, "server fra1 is not ready") && !strings.Contains(output, "not serve")
	})
	peers[0].hello(t)
}

// status returns what rootctl status prints.
func (b binaries) status(t *testing.T, m *procs.Member) string {
	t.Helper()
	output, _ := exec.CommandContext(t.Context(), b.rootctl(), "status", "--data-dir", m.DataDir).CombinedOutput() // fails if it is not ready
	return string(output)
}

// relays sends 20 frames a second from each peer to each other one, and returns how many did not arrive.
func relays(ctx context.Context, peers []*device, d time.Duration) int {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	sent, got := 0, 0
	drain := func() {
		for _, to := range peers {
			for len(to.peers) > 0 {
				if p := <-to.peers; p.Verb() == vl1.VerbFrame {
					got++
				}
			}
		}
	}
	drain() // discard late frames from an earlier call
	got = 0
	for range int(d / (50 * time.Millisecond)) {
		for _, from := range peers {
			for _, to := range peers {
				if from == to {
					continue
				}
				p := vl1.NewPacket(make([]byte, 0, 1432), uint64(time.Now().UnixNano()), to.id.Address, from.id.Address, vl1.VerbFrame)
				p = binary.BigEndian.AppendUint64(p, uint64(sent))
				_, _ = from.conn.Write(append(p, make([]byte, 1300)...))
				sent++
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
		drain()
	}
	for i := 0; i < 60 && got < sent; i++ { // wait for frames in flight
		<-tick.C
		drain()
	}
	return sent - got
}

package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// device returns the nth pre-generated client, connected to a member.
func (f *fleet) device(n int, planet *vl1.World, member int) *device {
	f.Helper()
	return devices(f.T, n+1, planet, f.Members[member].UDP)[n]
}

// leader waits until a member reports a leader other than old, and returns the leader's index in the fleet.
func (f *fleet) leader(at int, old string) (place int) {
	f.Helper()
	eventually(f.T, "there is a leader", func() bool {
		all, err := f.Admin(at).Members(f.Context())
		if err != nil || all.Leader == "" || all.Leader == old {
			return false
		}
		for i, o := range all.Members {
			if o.Name == all.Leader {
				place = i
			}
		}
		return true
	})
	return place
}

// talk is the result of [device.talk], which sends WHOIS and an occasional HELLO until ctx ends.
type talk struct {
	asked, lost int           // all requests, and the unanswered ones
	longest     time.Duration // duration of the slowest request
}

func (d *device) talk(ctx context.Context, about vl1.Address) (sum talk) {
	const patience = 3 * time.Second // allows for a busy machine
	lastHello := time.Now()          // the caller has just sent a HELLO
	for ctx.Err() == nil {
		p := d.Seal(vl1.AppendWhois(d.Packet(vl1.VerbWhois), about))
		if time.Since(lastHello) > 2*time.Second { // a root answers one HELLO per second
			p = d.Hello(netip.AddrPort{})
			lastHello = time.Now()
		}
		id, began := p.ID(), time.Now()
		d.write(p)
		sum.asked++
		if !d.answered(id, patience) {
			sum.lost++
		}
		sum.longest = max(sum.longest, time.Since(began))
		select {
		case <-ctx.Done():
		case <-time.After(80 * time.Millisecond): // WHOIS is limited to 20 a second
		}
	}
	return sum
}

// answered waits for the OK to one packet.
func (d *device) answered(id uint64, patience time.Duration) bool {
	for timeout := time.After(patience); ; {
		select {
		case p := <-d.heard:
			if p.Verb() != vl1.VerbOK {
				continue
			}
			if _, to, _, err := vl1.DecodeOK(p); err == nil && to == id {
				return true
			}
		case <-timeout:
			return false
		}
	}
}

// leaderKilled: clients of the other members do not notice that the leader dies.
func (f *fleet) leaderKilled(planet *vl1.World, known *device) {
	old := f.leader(0, "")
	ctx, cancel := context.WithCancel(f.Context())
	sums := make(chan talk)
	var others []int
	for i := range f.Members {
		if i == old {
			continue
		}
		others = append(others, i)
		for n := range 2 {
			d := f.device(5+2*i+n, planet, i)
			d.hello(f.T)
			// Until the device has answered the root's challenge, it gets no answer larger than its request.
			d.whois(f.T, known.id.Address)
			go func() { sums <- d.talk(ctx, known.id.Address) }()
		}
	}
	began := time.Now()
	f.Members[old].Kill()
	now := f.leader(others[0], f.name(old))
	elected := time.Since(began)
	// The log still works: a new peer of one member reaches the other.
	d := f.device(12, planet, others[0])
	d.hello(f.T)
	waitKnown(f.T, f.Members[others[1]], d.id.Address)
	logged := time.Since(began)
	f.waitStatus(others[0], f.name(old), admin.StatusDown)
	lost := time.Since(began)
	if err := f.Members[now].Process().WaitOutput(deadline(f.T), "member is lost"); err != nil {
		f.Errorf("the others did not find out that the leader had died: %v", err)
	}
	cancel()
	var all talk
	for range 2 * len(others) {
		s := <-sums
		all = talk{all.asked + s.asked, all.lost + s.lost, max(all.longest, s.longest)}
	}
	f.Logf("new leader %s after %v, new peer in the log of both after %v, old one down after %v; %d requests, %d lost, longest %v",
		f.name(now), elected.Round(time.Millisecond), logged.Round(time.Millisecond), lost.Round(time.Millisecond), all.asked, all.lost, all.longest.Round(time.Microsecond))
	if all.lost > 0 || all.asked < 50 {
		f.Errorf("of %d requests %d were lost", all.asked, all.lost)
	}
	f.start(old)
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
}

func (f *fleet) name(i int) string { return f.Members[i].Args[1] }

func (f *fleet) start(i int) {
	f.Helper()
	if err := f.Members[i].Start(); err != nil {
		f.Fatal(err)
	}
}

// noQuorum: the last member serves from its last state and accepts new peers. When the others return, they get those peers from the log.
func (f *fleet) noQuorum(planet *vl1.World, known *device) {
	const alone = 2
	f.Members[0].Kill()
	f.Members[1].Kill()
	eventually(f.T, "the status reports no leader", func() bool {
		s, err := f.Admin(alone).Status(f.Context())
		return err == nil && s.Raft.Leader == "" && strings.Contains(strings.Join(s.Problems, " "), "no leader")
	})
	_, err := f.Admin(alone).RemoveMember(f.Context(), "m1", admin.RemoveOptions{Force: true})
	if e, ok := errors.AsType[*admin.Error](err); !ok || !strings.Contains(e.Why, "no quorum") || !strings.Contains(e.Hint, "rootctl recover") {
		f.Errorf("forced removal without a quorum: %v", err)
	}
	if _, _, err := f.state(alone, false); err == nil || !strings.Contains(err.Error(), "no leader") {
		f.Errorf("the leader's state without a leader: %v", err)
	}
	if m, _, err := f.state(alone, true); err != nil || !m.Stale {
		f.Errorf("the state of a member without a quorum: %+v, %v", m, err)
	}
	a, b := f.device(13, planet, alone), f.device(14, planet, alone) // both are unknown to the cluster
	a.hello(f.T)
	b.hello(f.T)
	if got := a.whois(f.T, known.id.Address); got != known.id.Identity { // this peer was attached to another member
		f.Errorf("WHOIS: %v", got)
	}
	if got := a.whois(f.T, b.id.Address); got != b.id.Identity {
		f.Errorf("WHOIS of a new peer: %v", got)
	}
	p := vl1.NewPacket(make([]byte, 0, 100), 0x1234567890abcdef, b.id.Address, a.id.Address, vl1.VerbFrame)
	p = append(p, "for the other one alone"...)
	eventually(f.T, "a packet is relayed", func() bool {
		_, _ = a.conn.Write(p)
		select {
		case got := <-b.peers:
			return got.Source() == a.id.Address && bytes.Equal(got.Payload(), p.Payload())
		case <-time.After(500 * time.Millisecond):
			return false
		}
	})
	f.start(0)
	f.start(1)
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	for i := range f.Members {
		waitKnown(f.T, f.Members[i], a.id.Address)
		waitKnown(f.T, f.Members[i], b.id.Address)
	}
}

// removed: a member that was stopped and removed cannot rejoin with its old data, and its certificate is rejected.
func (f *fleet) removed(*vl1.World, *device) {
	out := (f.leader(0, "") + 1) % 3
	in := (out + 1) % 3
	ctx := deadline(f.T)
	if _, err := f.Admin(in).RemoveMember(ctx, f.name(out), admin.RemoveOptions{}); err == nil {
		f.Error("removed without force, although it is alive")
	}
	if err := f.Members[out].Stop(grace); err != nil {
		f.Fatal(err)
	}
	f.waitStatus(in, f.name(out), admin.StatusDown)
	if _, err := f.Admin(in).RemoveMember(ctx, f.name(out), admin.RemoveOptions{}); err != nil {
		f.Fatal(err)
	}
	if r, err := f.Admin(in).RemoveMember(ctx, f.name(in), admin.RemoveOptions{DryRun: true}); err != nil || r.VotersNeeded != 1 {
		f.Errorf("a quorum still counts the member that was removed: %+v, %v", r, err)
	}

	f.start(out)
	p := f.Members[out].Process()
	code, err := p.Wait(ctx)
	if output := p.Output(); err != nil || code != 1 || !strings.Contains(output, "removed from the cluster") || !strings.Contains(output, "hint: this server cannot rejoin") {
		f.Errorf("exit code %d, %v; output:\n%s", code, err, output)
	}

	dir, err := datadir.Read(f.Members[out].DataDir)
	if err != nil {
		f.Fatal(err)
	}
	keychain, err := pki.NewKeychain(dir.Keys)
	if err != nil {
		f.Fatal(err)
	}
	verifier, err := pki.NewVerifier(pki.VerifierOptions{Keychain: keychain, Now: time.Now, Admit: func(pki.Peer) error { return nil }})
	if err != nil {
		f.Fatal(err)
	}
	nowhere, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	defer nowhere.Close()
	port, err := mux.New(mux.Options{Keychain: keychain, Verifier: verifier, Listener: nowhere, Dial: mux.DialTCP, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		f.Fatal(err)
	}
	for i, m := range f.Members {
		if i == out {
			continue
		}
		for _, proto := range []mux.Proto{mux.Raft, mux.RPC} {
			c, err := port.Dial(ctx, proto, m.Cluster.String(), 0)
			if err == nil {
				c.Close()
			}
			if refusal, ok := errors.AsType[*mux.Refusal](err); !ok || refusal.Code != mux.NotAdmitted {
				f.Errorf("%s at %s: %v, want a refusal", proto, f.name(i), err)
			}
		}
	}
	// The two remaining members still work as a cluster.
	d := f.device(15, readPlanet(f.T, f.Members[in]), in)
	d.hello(f.T)
	for i := range f.Members {
		if i != out {
			waitKnown(f.T, f.Members[i], d.id.Address)
		}
	}
}

package world

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// adminClient returns a client for the admin socket of a host. The caller closes it.
func (h *host) adminClient() *admin.Client {
	address := netip.AddrPortFrom(h.v4, adminPort).String()
	return admin.NewRemoteClient(address, func(ctx context.Context) (net.Conn, error) { return h.w.tcp.Host(h.v4).Dial(ctx, address) })
}

// readMaxPeers reads a setting through the admin API.
func (h *host) readMaxPeers() (value string, stale *admin.Stale, took time.Duration) {
	h.w.Helper()
	c, reads, began := h.adminClient(), new(admin.Reads), time.Now()
	defer c.Close()
	all, err := c.Settings(admin.WithReads(context.Background(), reads))
	if err != nil {
		h.w.Fatalf("settings of %s: %v", h.name, err)
	}
	return all[slices.IndexFunc(all, func(s admin.Setting) bool { return s.Key == "max_peers" })].Value, reads.Stale(), time.Since(began)
}

func (h *host) mustPropose(c fsm.Command) {
	h.w.Helper()
	if _, err := h.running().Cluster.Propose(context.Background(), c); err != nil {
		h.w.Fatalf("propose %T at %s: %v", c, h.name, err)
	}
}

func (w *world) isolate(h *host, cut bool) {
	for _, o := range w.hosts {
		if o != h {
			w.cut(h, o, cut)
			w.cut(o, h, cut)
		}
	}
}

// The first copy of each change goes to a leader that is cut off. A device that moves at this moment is out until the log has its member.
func TestChangesFollowTheNewLeader(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		former := w.leader().host
		followers := slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h == former })
		w.isolate(former, true)
		defer w.isolate(former, false)
		results := make(chan error, len(followers))
		for _, h := range followers {
			w.ending.Go(func() {
				_, err := h.running().Cluster.Propose(w.Context(), &fsm.Set{Key: "max_peers", Value: "50000"})
				results <- err
			})
		}
		leads := func(h *host) bool { return h.running().Cluster.Replica.IsLeader() }
		w.until("a follower leads", time.Minute, func() bool { return slices.ContainsFunc(followers, leads) })
		w.until("the new leader has both changes", time.Second, func() bool { return len(results) == len(followers) })
		for range followers {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
	})
}

func TestReadsAreCurrentOrMarked(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		for i, reader := range w.hosts {
			want := strconv.Itoa(50_000 + i)
			w.leader().host.mustPropose(&fsm.Set{Key: "max_peers", Value: want})
			if got, stale, _ := reader.readMaxPeers(); got != want || stale != nil {
				t.Errorf("%s reads %s, stale %v; want %s, current", reader.name, got, stale, want)
			}
		}

		// The leader does not know yet that it is cut off.
		former, cutAt := w.leader().host, time.Now()
		wantAge := func(when string) {
			t.Helper()
			_, stale, took := former.readMaxPeers()
			least := int64(time.Since(cutAt) / time.Second)
			if stale == nil || stale.AtLeast || stale.Seconds < least || stale.Seconds > least+12 || took > 100*time.Millisecond {
				t.Errorf("%s: stale %v after %s; want about %d s, at once", when, stale, took, least)
			}
		}
		w.isolate(former, true)
		if _, stale, _ := former.readMaxPeers(); stale == nil {
			t.Error("a leader that is cut off does not mark its answer")
		}
		time.Sleep(time.Minute)
		wantAge("cut off")
		c := former.adminClient()
		defer c.Close()
		if _, err := c.SetDrain(w.Context(), former.name, false, admin.DrainOptions{}); !errors.Is(err, admin.ErrUnavailable) {
			t.Errorf("SetDrain() with nothing to do in the old state = %v, want ErrUnavailable", err)
		}

		other := w.leader()
		other.host.mustPropose(&fsm.Operate{ID: fsm.OperationID{1}, Phase: fsm.OperationBegin, What: "upgrade", By: "ann"})
		status, err := other.API().Status(w.Context())
		if err != nil {
			t.Fatal(err)
		}
		notices := strings.Join(status.Notices, "\n")
		if !slices.Equal(status.MembersDown, []string{former.name}) || !strings.Contains(notices, former.name+" is down") ||
			!strings.Contains(notices, "upgrade by ann") {
			t.Errorf("Status(): down %v, notices %q; want %s and the upgrade", status.MembersDown, notices, former.name)
		}

		former.kill()
		time.Sleep(time.Minute)
		former.start()
		time.Sleep(30 * time.Second)
		wantAge("restarted without a quorum")

		w.isolate(former, false)
		w.until("reads are current again", time.Minute, func() bool { _, stale, _ := former.readMaxPeers(); return stale == nil })
	})
}

// The follower still hears its leader, so Raft notices nothing.
func TestHalfCutOffMemberWaitsOnce(t *testing.T) {
	inWorld(t, 1, 3, nil, func(w *world) {
		leader := w.leader().host
		follower := w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h != leader })]
		w.cut(follower, leader, true)
		defer w.cut(follower, leader, false)
		began := time.Now()
		for range 20 {
			if _, stale, _ := follower.readMaxPeers(); stale == nil {
				t.Fatal("the answer is not marked")
			}
		}
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("20 reads took %s, want at most 4s", took)
		}
	})
}

func TestPeersShowTheirPresentAddressAtAnyMember(t *testing.T) {
	inFleet(t, 1, []int{0, 1}, []int{0}, 1, func(f *twoRoots) {
		f.addClients(1, []string{"1.14"}, 1, func(int) bool { return false })
		client := f.clients[0]
		logged := client.record(f.world)
		present, former := logged.V4.Addr(), netip.MustParseAddrPort("10.9.9.9:9993")
		f.hosts[0].mustPropose(fsm.Changes{{
			Address: logged.Address, Member: logged.V4Member, Epoch: logged.V4Epoch, Key: logged.Key, V4: former,
		}})
		for _, h := range f.hosts {
			c := h.adminClient()
			defer c.Close()
			want := admin.PeerElsewhere
			if h.running().Cluster.ID() == logged.V4Member {
				want = admin.PeerConfirmed
			}
			p, err := c.Peer(f.Context(), logged.Address)
			if err != nil {
				t.Fatal(err)
			}
			if p.State != want || p.Paths[0].Endpoint.Addr() != present || p.Paths[len(p.Paths)-1].Endpoint != former {
				t.Errorf("Peer() at %s: %s, paths %+v; want %s, first %s, last %s", h.name, p.State, p.Paths, want, present, former)
			}
			filter := admin.PeerFilter{Prefix: logged.Address.String(), Unconfirmed: true}
			if err := c.Peers(f.Context(), filter, func(p *admin.Peer) error { return fmt.Errorf("it lists %v", p.Address) }); err != nil {
				t.Errorf("Peers() for unconfirmed ones at %s: %v", h.name, err)
			}
		}
	})
}

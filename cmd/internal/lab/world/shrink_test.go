package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// resizing is a world whose members come and go, with a model of it: the hosts that must be members, and the networks that must exist.
type resizing struct {
	*world
	rnd *rand.Rand // belongs to the goroutine of the test

	model        sync.Mutex // guards the following
	members      []*host
	acknowledged []string // names of networks
}

// inResizing runs f with a cluster of the given size, while a client creates networks at all members in turn.
func inResizing(t *testing.T, seed uint64, size int, f func(*resizing)) {
	t.Helper()
	inWorld(t, seed, size, nil, func(w *world) {
		r := &resizing{world: w, rnd: rand.New(rand.NewPCG(seed, 2)), members: slices.Clone(w.hosts)}
		ctx, cancel := context.WithCancel(w.Context())
		var writing sync.WaitGroup
		writing.Go(func() { r.write(ctx) })
		defer writing.Wait()
		defer cancel()
		f(r)
		r.check()
	})
}

func (r *resizing) write(ctx context.Context) {
	for n := 0; wait.For(ctx, 250*time.Millisecond); n++ {
		r.model.Lock()
		at := r.members[n%len(r.members)]
		r.model.Unlock()
		_ = r.createNetwork(ctx, at, fmt.Sprint("net", n)) // only an acknowledged write must last
	}
}

func (r *resizing) createNetwork(ctx context.Context, at *host, name string) error {
	c := at.adminClient()
	defer c.Close()
	change := &admin.Change{Set: []string{"name"}, Name: name}
	if _, err := c.CreateNetwork(ctx, change); err != nil {
		return err
	}
	r.model.Lock()
	defer r.model.Unlock()
	r.acknowledged = append(r.acknowledged, name)
	return nil
}

// mustAcceptChange writes once, without a retry.
func (r *resizing) mustAcceptChange(at *host) {
	r.Helper()
	if err := r.createNetwork(r.Context(), at, fmt.Sprint("check", r.rnd.Uint32())); err != nil {
		r.Fatalf("%s accepts no change: %v", at.name, err)
	}
}

func (r *resizing) setMembers(members []*host) {
	r.model.Lock()
	defer r.model.Unlock()
	r.members = members
}

func (r *resizing) others(h *host) []*host {
	return slices.DeleteFunc(slices.Clone(r.members), func(o *host) bool { return o == h })
}

func (r *resizing) pick(hosts []*host) *host { return hosts[r.rnd.IntN(len(hosts))] }

// pause moves the next step against the timers of the leader.
func (r *resizing) pause(most time.Duration) { time.Sleep(time.Duration(r.rnd.Int64N(int64(most)))) }

func (r *resizing) grow() {
	r.Helper()
	city := 0
	if r.seed%2 == 1 && r.rnd.IntN(2) == 0 { // odd seeds have long round trips
		city = newYork
	}
	h := r.addMember(city)
	r.logEvent("%s has joined", h.name)
	r.setMembers(append(slices.Clone(r.members), h))
}

// waitVoters waits until all members see each other as up, and the given number of them vote.
func (r *resizing) waitVoters(want int) {
	r.Helper()
	r.until(fmt.Sprintf("%d of %d members vote", want, len(r.members)), 2*time.Minute, func() bool {
		for _, h := range r.members {
			state := h.running().Cluster.View().State()
			isMissing := func(m fsm.Member) bool { return state.StatusOf(m.ID) != fsm.StatusUp }
			configured := len(voterNames(state)) == want && len(state.Voters.Servers) == len(r.members)
			if !configured || slices.ContainsFunc(state.Members, isMissing) {
				return false
			}
		}
		return r.leads() != nil
	})
}

func voterNames(state *fsm.State) (names []string) {
	for _, s := range state.Voters.Servers {
		if s.Voter {
			names = append(names, state.ServerName(s.ID))
		}
	}
	return names
}

func (r *resizing) removeAt(ctx context.Context, at, leaver *host, force bool) error {
	c := at.adminClient()
	defer c.Close()
	removal, err := c.RemoveMember(ctx, leaver.name, admin.RemoveOptions{Force: force})
	if err == nil && !removal.Done {
		return errors.New("the answer has no error, but the removal is not done")
	}
	return err
}

func (r *resizing) wantError(err, kind error, words ...string) {
	r.Helper()
	e, ok := errors.AsType[*admin.Error](err)
	if !ok || !errors.Is(err, kind) {
		r.Fatalf("got %v, want %v", err, kind)
	}
	for _, word := range words {
		if !strings.Contains(e.Why+e.Hint, word) {
			r.Errorf("%q with the hint %q lacks %q", e.Why, e.Hint, word)
		}
	}
}

// removeRunning removes a member that runs, at any member.
func (r *resizing) removeRunning(leaver *host) {
	r.Helper()
	at := r.pick(r.members)
	r.logEvent("remove %s at %s; %s leads", leaver.name, at.name, r.leader().host.name)
	if err := r.removeAt(r.Context(), at, leaver, true); err != nil {
		r.Fatalf("remove %s at %s: %v", leaver.name, at.name, err)
	}
	r.hasLeft(leaver)
}

// removeDead kills a member and removes it. One of two voters must be started again, as the refusal says.
func (r *resizing) removeDead(leaver *host) {
	r.Helper()
	at := r.pick(r.others(leaver))
	r.logEvent("kill %s, remove it at %s; %s leads", leaver.name, at.name, r.leader().host.name)
	leaver.kill()
	r.pause(5 * time.Second)
	err := r.removeAt(r.Context(), at, leaver, true)
	if len(r.members) == 2 {
		r.wantError(err, admin.ErrUnavailable, "start rootd on "+leaver.name, "server remove "+leaver.name+" --force", "rootctl recover")
		leaver.start()
		err = r.removeAt(r.Context(), at, leaver, true)
	}
	if err != nil {
		r.Fatalf("remove %s at %s: %v", leaver.name, at.name, err)
	}
	r.hasLeft(leaver)
}

// hasLeft checks what the success of a removal promises.
func (r *resizing) hasLeft(leaver *host) {
	r.Helper()
	r.setMembers(r.others(leaver))
	at := r.pick(r.members)
	r.mustAcceptChange(at)
	state := at.running().Cluster.View().State()
	if voters := voterNames(state); len(state.Members) != len(r.members) || len(voters) > len(r.members) {
		r.Fatalf("after the removal of %s: %d members, voters %v; want %d members", leaver.name, len(state.Members), voters, len(r.members))
	}
	r.stopsByItself(leaver)
}

func (r *resizing) stopsByItself(h *host) {
	r.Helper()
	l := h.running()
	if l == nil {
		return
	}
	select {
	case err := <-l.done:
		if !errors.Is(err, replica.ErrRemoved) {
			r.Errorf("%s ended with %v, want %v", h.name, err, replica.ErrRemoved)
		}
	case <-time.After(15 * time.Second):
		r.Fatalf("%s still runs after its removal", h.name)
	}
	l.cancel()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.current = nil
}

// check compares every member with the model.
func (r *resizing) check() {
	r.Helper()
	var endpoints []netip.AddrPort
	for _, h := range r.members {
		endpoints = append(endpoints, h.endpoints()...)
	}
	slices.SortFunc(endpoints, netip.AddrPort.Compare)
	for _, h := range r.members {
		r.mustAcceptChange(h)
		r.until("the planet has the endpoints of the members, and no others", time.Minute, func() bool {
			published := h.running().Cluster.View().State().Planet.World.Roots[0].Endpoints
			return slices.Equal(slices.SortedFunc(slices.Values(published), netip.AddrPort.Compare), endpoints)
		})
		r.until(h.name+" has stored the other members as contacts", time.Second, func() bool {
			dir, err := datadir.Read(h.dir)
			return err == nil && len(dir.Meta.Contacts) == len(r.members)-1
		})
		r.checkNetworks(h)
	}
}

func (r *resizing) checkNetworks(h *host) {
	r.Helper()
	r.model.Lock()
	want := slices.Clone(r.acknowledged)
	r.model.Unlock()
	c := h.adminClient()
	defer c.Close()
	networks, err := c.Networks(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	for _, name := range want {
		if !slices.ContainsFunc(networks, func(n admin.Network) bool { return n.Name == name }) {
			r.Errorf("%s has lost the acknowledged network %s", h.name, name)
		}
	}
	r.logEvent("%s has all %d acknowledged writes", h.name, len(want))
}

// forSeeds runs f for the seeds from 1 on: few of them with -short.
func forSeeds(t *testing.T, few, all uint64, f func(t *testing.T, seed uint64)) {
	t.Helper()
	t.Parallel()
	if testing.Short() {
		all = few
	}
	if all == 0 {
		t.Skip("long")
	}
	for seed := uint64(1); seed <= all; seed++ {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) { f(t, seed) })
	}
}

// A cluster goes from one member to three, two and one. The last member then leads alone after a crash, and the cluster grows again.
func TestShrinkToOne(t *testing.T) {
	forSeeds(t, 2, 50, func(t *testing.T, seed uint64) {
		inResizing(t, seed, 1, func(r *resizing) {
			r.grow()
			r.grow()
			for len(r.members) > 1 {
				r.waitVoters(len(r.members))
				r.pause(6 * time.Second)
				r.removeRunning(r.pick(r.members))
			}
			last := r.members[0]
			last.kill()
			last.start()
			r.check()
			r.grow()
			r.waitVoters(2)
		})
	})
}

// A cluster takes random steps between one member and five. Leaving members run, are dead, or have no vote yet.
func TestResizeAtRandom(t *testing.T) {
	forSeeds(t, 0, 15, func(t *testing.T, seed uint64) {
		inResizing(t, seed, 1+int(seed%5), func(r *resizing) {
			for range 10 {
				size := len(r.members)
				switch step := r.rnd.IntN(5); {
				case size == 1, size < 5 && step < 2:
					r.grow()
					if r.rnd.IntN(3) == 0 { // about when autopilot promotes it
						time.Sleep(10 * time.Second)
						r.pause(6 * time.Second)
						r.removeRunning(r.members[size])
					}
				case step%2 == 0:
					r.removeRunning(r.pick(r.members))
				default:
					r.removeDead(r.pick(r.members))
				}
				r.waitVoters(len(r.members))
				r.pause(6 * time.Second)
			}
		})
	})
}

func TestStoppedSecondMember(t *testing.T) {
	inResizing(t, 2, 2, func(r *resizing) {
		first, second := r.members[0], r.members[1]
		c := first.adminClient()
		defer c.Close()
		wantNotice := func(text string) {
			t.Helper()
			s, err := c.Status(r.Context())
			if err != nil || !s.Ready || !strings.Contains(strings.Join(s.Notices, "\n"), text) {
				t.Fatalf("status %+v, %v; want a ready member and the notice %q", s, err, text)
			}
			if slices.ContainsFunc(s.Problems, func(p string) bool { return strings.Contains(p, text) }) {
				t.Errorf("%q is a problem, so it would stop an upgrade", text)
			}
		}
		wantNotice("losing either stops all changes")
		r.wantError(r.removeAt(r.Context(), first, second, false), admin.ErrRefused, "do not stop it", "--force")
		second.stop()
		wantNotice("start rootd on m2 again")
		r.wantError(r.removeAt(r.Context(), first, second, true), admin.ErrUnavailable, "start rootd on m2 again", "rootctl recover")
		second.start()
		r.removeRunning(second)
		r.wantError(r.removeAt(r.Context(), first, second, true), admin.ErrNotFound, "already removed")
	})
}

// The log shows a member as up for some seconds after its death. No command may rely on that.
func TestForceKeepsTheQuorum(t *testing.T) {
	inResizing(t, 2, 3, func(r *resizing) {
		leader := r.leader().host
		running, dead := r.others(leader)[0], r.others(leader)[1]
		c := leader.adminClient()
		defer c.Close()
		dead.kill()
		r.wantError(r.removeAt(r.Context(), leader, running, true), admin.ErrRefused, "first start "+dead.name)
		_, err := c.DemoteMember(r.Context(), running.name, true)
		r.wantError(err, admin.ErrRefused, "first start "+dead.name)

		if _, err := c.SetSetting(r.Context(), "voters", "1"); err != nil {
			t.Fatal(err)
		}
		r.until("only the leader votes", time.Minute, func() bool {
			return len(voterNames(leader.running().Cluster.View().State())) == 1
		})
		_, err = c.PromoteMember(r.Context(), dead.name, true)
		r.wantError(err, admin.ErrRefused, "the quorum would need its vote")
		if err := r.removeAt(r.Context(), leader, dead, false); err != nil {
			t.Fatal(err)
		}
		r.hasLeft(dead)

		r.wantError(r.removeAt(r.Context(), leader, leader, true), admin.ErrRefused, "config set voters 3", "server promote")
		if _, err := c.SetSetting(r.Context(), "voters", "3"); err != nil {
			t.Fatal(err)
		}
		if _, err := c.PromoteMember(r.Context(), running.name, false); err != nil {
			t.Fatal(err)
		}
		r.removeRunning(leader)
	})
}

func TestDemoteThenRemove(t *testing.T) {
	inResizing(t, 2, 2, func(r *resizing) {
		leaver := r.leader().host
		c := leaver.adminClient()
		defer c.Close()
		m, err := c.DemoteMember(r.Context(), leaver.name, false)
		if err != nil || m.Role != admin.RoleNonvoter {
			t.Fatalf("demote: %+v, %v", m, err)
		}
		leaver.stop()
		if err := r.removeAt(r.Context(), r.others(leaver)[0], leaver, false); err != nil {
			t.Fatal(err)
		}
		r.hasLeft(leaver)
	})
}

// The previous release logs the removal of a member that still votes.
func TestRemovedVoterGivesUpItsVote(t *testing.T) {
	forSeeds(t, 2, 8, func(t *testing.T, seed uint64) {
		inResizing(t, seed, 2, func(r *resizing) {
			leaver := r.members[seed%2]
			stays := r.others(leaver)[0]
			stays.mustPropose(&fsm.MemberRemove{ID: leaver.running().Cluster.ID(), Force: true})
			r.until("one member votes", time.Minute, func() bool { return len(voterNames(stays.running().Cluster.View().State())) == 1 })
			r.hasLeft(leaver)
		})
	})
}

// Two commands run at once. Each may be refused, but the model must match what they report.
func TestConcurrentRemovals(t *testing.T) {
	forSeeds(t, 1, 24, func(t *testing.T, seed uint64) {
		inResizing(t, seed, 2+int(seed%2), func(r *resizing) {
			leavers := [2]*host{r.pick(r.members), r.pick(r.members)}
			var errs [2]error
			var running sync.WaitGroup
			for i, leaver := range leavers {
				at := r.pick(r.members)
				running.Go(func() { errs[i] = r.removeAt(r.Context(), at, leaver, true) })
				r.pause(3 * time.Millisecond)
			}
			running.Wait()
			r.logEvent("remove %s: %v; remove %s: %v", leavers[0].name, errs[0], leavers[1].name, errs[1])
			r.followLog()
			for i, leaver := range leavers {
				if errs[i] == nil && slices.Contains(r.members, leaver) {
					t.Errorf("the removal of %s has reported success, but it is a member", leaver.name)
				}
			}
		})
	})
}

// followLog takes the members from the log, after commands whose outcome is open.
func (r *resizing) followLog() {
	r.Helper()
	time.Sleep(replica.LeaderWithin)
	state := r.leader().Cluster.View().State()
	for _, h := range r.members {
		if !slices.ContainsFunc(state.Members, func(m fsm.Member) bool { return m.Name == h.name }) {
			r.setMembers(r.others(h))
			r.stopsByItself(h)
		}
	}
}

// A member crashes during a removal: the leader, the leaving one, or the one that runs the command. The second run finishes it.
func TestRemovalIsInterrupted(t *testing.T) {
	forSeeds(t, 1, 40, func(t *testing.T, seed uint64) {
		inResizing(t, seed, 2+int(seed%2), func(r *resizing) {
			leaver, at, victim := r.pick(r.members), r.pick(r.members), r.pick(r.members)
			stays, id := r.others(leaver)[0], leaver.running().Cluster.ID()
			var running sync.WaitGroup
			running.Go(func() {
				r.logEvent("remove %s at %s: %v", leaver.name, at.name, r.removeAt(r.Context(), at, leaver, true))
			})
			r.pause(time.Millisecond << r.rnd.IntN(9))
			victim.kill()
			r.logEvent("killed %s", victim.name)
			if victim != leaver {
				r.pause(5 * time.Second)
				victim.start()
				r.until(victim.name+" is up again", time.Minute, func() bool { return victim.running().Cluster.Epoch() != 0 })
			}
			running.Wait()
			if victim == leaver && slices.Contains(voterNames(stays.running().Cluster.View().State()), leaver.name) {
				victim.start()
			}
			r.mustAcceptChange(stays)
			err := r.removeAt(r.Context(), stays, leaver, true)
			if !stays.running().Cluster.View().State().IsRemoved(id) {
				t.Fatalf("the second run: %v", err)
			}
			r.hasLeft(leaver)
		})
	})
}

package controller

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Two machines with one identity cannot be told by their IP addresses: one machine may roam, or have several uplinks. But each request
// names the configuration that its sender holds, and no two configurations of a device have the same time. If a request lacks a
// configuration that was sent long before, and a later request has it, then that configuration went to another machine.

const (
	// inFlightMS is how long a configuration or a request may be on its way.
	inFlightMS = 15_000
	// proofsApartMS is the least distance between the two proofs that are needed. One late or replayed packet can fake one proof.
	proofsApartMS = 30_000
	// cloneFor is how long a proof counts. Two machines give a new one every minute.
	cloneFor = 4 * time.Minute
	// compareEvery is less than half of [askEvery], so members compare each pair of requests that can be a proof.
	compareEvery = 20 * time.Second
	// maxClones limits the table, and each list in a message.
	maxClones = 2000
)

// answered is a request that got a configuration. Times are those of configurations, in ms.
type answered struct {
	Held   int64      `json:"held"`
	Got    int64      `json:"got"`
	Source netip.Addr `json:"source"`
}

// packedAnswer is an [answered] in the table of devices. A held time of 0 stands for none.
type packedAnswer struct {
	held, got int64
	source    packedAddr
}

func (p packedAnswer) unpack() answered { return answered{p.held, p.got, p.source.unpack()} }

// lastAnswered returns the last request of the device that named a configuration.
func (d *device) lastAnswered() (_ answered, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.answered.unpack(), d.answered.held != 0
}

// cloneProof is a pair of requests that one machine cannot have sent.
type cloneProof struct {
	Device  vl1.Address   `json:"device"`
	Time    int64         `json:"time"` // of the answer to the first one, ms
	Sources [2]netip.Addr `json:"sources"`
}

// proofOf compares two requests of a device for one network, in any order. A machine that goes back to an older configuration is not a
// proof: it may have been restored from a snapshot.
func proofOf(device vl1.Address, first, second *answered) (p cloneProof, ok bool) {
	if second.Got < first.Got {
		first, second = second, first
	}
	firstLacksIt, sentLongBefore := first.Held < second.Held, second.Held < first.Got-inFlightMS
	return cloneProof{device, first.Got, [2]netip.Addr{first.Source, second.Source}}, firstLacksIt && sentLongBefore
}

// cloneTable holds the recent proofs of all members. Any goroutine may use it.
type cloneTable struct {
	mu       sync.RWMutex // guards the following fields
	byDevice map[vl1.Address]*suspect
	unsent   []cloneProof // found here
}

type suspect struct {
	cloneProof           // the last one
	noticed    time.Time // when this member learned of it
	certain    bool      // there was another one before
}

func (s *suspect) expired() bool { return time.Since(s.noticed) > cloneFor }

// add records a proof. Those that were found here go to the other members.
func (t *cloneTable) add(p cloneProof, foundHere bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.byDevice[p.Device]
	known := before != nil && !before.expired()
	if known && p.Time < before.Time+proofsApartMS || before == nil && len(t.byDevice) >= maxClones {
		return
	}
	if t.byDevice == nil {
		t.byDevice = map[vl1.Address]*suspect{}
	}
	t.byDevice[p.Device] = &suspect{p, time.Now(), known}
	if foundHere && len(t.unsent) < maxClones {
		t.unsent = append(t.unsent, p)
	}
}

// endRound forgets old proofs, and returns the new ones for the other members.
func (t *cloneTable) endRound() (unsent []cloneProof) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byDevice, func(_ vl1.Address, s *suspect) bool { return s.expired() })
	unsent, t.unsent = t.unsent, nil
	return unsent
}

// CloneSources returns the IP addresses of two machines that use the identity of a device, or nil. The addresses are equal if the machines
// are behind one NAT.
func (c *Controller) CloneSources(device vl1.Address) []netip.Addr { return c.clones.sources(device) }

func (t *cloneTable) sources(device vl1.Address) []netip.Addr {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if s := t.byDevice[device]; s != nil && s.certain && !s.expired() {
		return slices.SortedFunc(slices.Values(s.Sources[:]), netip.Addr.Compare)
	}
	return nil
}

// cloneProblems returns a problem for each identity that two machines use.
func (c *Controller) cloneProblems() (all []problem.Problem) {
	c.clones.mu.RLock()
	devices := slices.Sorted(maps.Keys(c.clones.byDevice))
	c.clones.mu.RUnlock()
	for _, a := range devices {
		if sources := c.CloneSources(a); sources != nil {
			all = append(all, problem.IdentityCloned.Newf(a.String(),
				"two machines use the identity of device %s%s, %s, so neither is reached reliably: %s",
				a, c.nameInBrackets(a), admin.CloneText(sources), admin.CloneHint))
		}
	}
	return all
}

// nameInBrackets returns " (laptop)" for a device that has a name in a network that authorizes it.
func (c *Controller) nameInBrackets(a vl1.Address) string {
	nets := c.view.State().Networks
	for id := range nets.Authorizing(a) {
		if d, ok := nets.Device(id, a); ok && d.Name != "" {
			return " (" + d.Name + ")"
		}
	}
	return ""
}

// noteAnswer compares a request with the one before. got is the time of the configuration that answers it.
func (c *Controller) noteAnswer(q *packetpath.NetworkRequest, seen *device, got int64) {
	if q.Time == 0 {
		return // it has just joined, or see [worker.askForCertificate]
	}
	this := packedAnswer{q.Time, got, q.Source.As16()}
	seen.mu.Lock()
	last := seen.answered
	seen.answered = this
	seen.mu.Unlock()
	if last.held == 0 {
		return
	}
	if p, ok := proofOf(q.Device.Address, new(last.unpack()), new(this.unpack())); ok {
		c.clones.add(p, true)
	}
}

// callClones gives a member new proofs, and the requests that its own peers have sent to the caller.
const callClones cluster.Call[cloneNews, cluster.None] = "clones/1"

type cloneNews struct {
	Proofs   []cloneProof   `json:"proofs,omitempty"`
	Requests []strayRequest `json:"requests,omitempty"`
}

// strayRequest is the last request of a device that is attached to another member.
type strayRequest struct {
	Network vl2.NetworkID `json:"network"`
	Device  vl1.Address   `json:"device"`
	answered
}

// compareWithMembers finds two machines that use different members, and spreads the proofs, until ctx ends. It sends nothing while there
// is nothing to compare.
func (c *Controller) compareWithMembers(ctx context.Context) {
	for wait.Tick(ctx, compareEvery) {
		state, proofs := c.view.State(), c.clones.endRound()
		if len(state.Members) < 2 {
			continue
		}
		strays := c.strayRequests(state, c.cluster.ID())
		var calls sync.WaitGroup
		for i := range state.Members {
			m := &state.Members[i]
			news := cloneNews{proofs, strays[m.ID]}
			if m.ID == c.cluster.ID() || m.Status != fsm.StatusUp || len(news.Proofs)+len(news.Requests) == 0 {
				continue
			}
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, compareEvery/4)
				defer cancel()
				// An older member lacks the call. After other errors, the next minute brings new proofs.
				_, _ = callClones.Ask(ctx, c.cluster.Calls, m.ID, news)
			})
		}
		calls.Wait()
	}
}

// strayRequests returns the recent requests of devices that the log has at other members, by member.
func (c *Controller) strayRequests(state *fsm.State, self table.MemberID) map[table.MemberID][]strayRequest {
	strays, since := map[table.MemberID][]strayRequest{}, c.steady()-askEvery
	var words table.Words
	for k, d := range c.devices.all() {
		if d.asked.Load() < since || !c.view.PeerHot(k.device, &words) {
			continue
		}
		for _, v6 := range [...]bool{false, true} {
			m, ok := state.AttachedIn(&words, v6)
			if !ok || m == self || len(strays[m]) == maxClones {
				continue
			}
			if last, ok := d.lastAnswered(); ok {
				strays[m] = append(strays[m], strayRequest{k.network, k.device, last})
			}
		}
	}
	return strays
}

func (c *Controller) handleCloneNews(_ context.Context, _ pki.Peer, news cloneNews) (cluster.None, error) {
	for _, p := range news.Proofs {
		c.clones.add(p, false)
	}
	for i := range news.Requests {
		there := &news.Requests[i]
		if here := c.devices.lastAnswered(there.Network, there.Device); here != nil {
			if p, ok := proofOf(there.Device, here, &there.answered); ok {
				c.clones.add(p, true)
			}
		}
	}
	return cluster.None{}, nil
}

// lastAnswered returns the last request of a device at this member, or nil.
func (t *deviceTable) lastAnswered(id vl2.NetworkID, a vl1.Address) *answered {
	if d := t.find(deviceKey{id, a}); d != nil {
		if last, ok := d.lastAnswered(); ok {
			return &last
		}
	}
	return nil
}

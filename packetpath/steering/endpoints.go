package steering

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/wait"
)

// endpointChecker finds out whether clients reach the endpoints of this member, and gives up the clients of those that they do not.
//
// A check asks all other members and some clients, so it runs only on suspicion: a probe was missed, a keep-alive is overdue, or steady
// traffic has stopped. The verdict goes into the log. Then the member begins a new epoch, which starts the failover of its clients.
type endpointChecker struct {
	root    *packetpath.Root
	cluster *cluster.Cluster
	log     *slog.Logger
	roll    *packetpath.RollCall
	watch   watches

	endpoints []netip.AddrPort // of this member in the log
	used      []netip.AddrPort // those with clients
	findings  map[netip.AddrPort]*finding
	stranded  bool // a closed endpoint still has its clients
	trials    map[netip.AddrPort]*trial
	traffic   traffic

	chosen, checked time.Time
	desertedAt      map[netip.AddrPort]time.Time

	deserted atomic.Pointer[[]netip.AddrPort] // the keys of desertedAt, for the status
}

const (
	checkerTick = time.Second
	chooseEvery = 5 * time.Second  // between two choices of the clients for a roll call
	recheck     = 10 * time.Second // least time between two checks because of a silent probe in the log
	desertedFor = 5 * time.Minute  // for how long the status reports that all clients fell silent
	logWithin   = 3 * time.Second

	rollRepeats = 3
	mostRepeats = 10 // if the silence may be loss
	rollPause   = 330 * time.Millisecond
)

func newEndpointChecker(root *packetpath.Root, c *cluster.Cluster, log *slog.Logger) *endpointChecker {
	return &endpointChecker{
		root: root, cluster: c, log: log, roll: root.NewRollCall(),
		watch:    watches{witnesses: c.Witnesses, missed: make(chan struct{}, 1)},
		findings: map[netip.AddrPort]*finding{}, trials: map[netip.AddrPort]*trial{}, desertedAt: map[netip.AddrPort]time.Time{},
	}
}

func (c *endpointChecker) run(ctx context.Context) {
	defer c.watch.stop()
	for tick := wait.NextTick(checkerTick); ; {
		suspect := false
		select {
		case <-ctx.Done():
			return
		case <-c.watch.missed:
			suspect = true
		case <-tick:
			tick = wait.NextTick(checkerTick)
			counters := c.root.Stats().Counters
			suspect = c.traffic.stopped(counters[packetpath.Received] - counters[packetpath.HelloReceived]) // probes are HELLOs
		}
		c.step(ctx, suspect)
	}
}

func (c *endpointChecker) step(ctx context.Context, suspect bool) {
	state := c.cluster.View().State()
	me, ok := state.Member(c.cluster.ID())
	serves := ok && me.Status == fsm.StatusUp && me.Epoch == c.cluster.Epoch() && !c.cluster.Fenced()
	if !serves {
		c.watch.stop()
		return
	}
	if !slices.Equal(me.Endpoints, c.endpoints) {
		c.adopt(state, me)
	}
	suspect = suspect || c.roll.Overdue() || c.due(state)
	if suspect || len(c.used) == 0 || time.Since(c.chosen) >= chooseEvery {
		c.used, c.chosen = c.roll.Choose(c.endpoints), time.Now()
	}
	c.followTrials() // first, because a new call forgets the answers to the last one
	if suspect {
		c.check(ctx)
	}
	c.publish(ctx)
	c.showDeserted()
	c.watch.update(ctx, c.watched(), cluster.Ring(state, me.ID))
}

// adopt begins with new endpoints. Verdicts of an earlier process stand until a check changes them.
func (c *endpointChecker) adopt(state *fsm.State, me *fsm.Member) {
	c.endpoints, c.used = me.Endpoints, nil
	for _, endpoint := range c.endpoints {
		if c.findings[endpoint] == nil {
			note := state.EndpointNote(me.ID, endpoint)
			c.findings[endpoint] = &finding{verdict: note.Verdict, since: time.UnixMilli(note.Since), hold: firstHold}
		}
	}
}

// due reports whether a verdict needs another look, or whether the probes in the log contradict it.
func (c *endpointChecker) due(state *fsm.State) bool {
	asked, answered := state.Reachable(c.cluster.ID())
	noneIsOpen := !anyEndpointOpen(state)
	for i, endpoint := range c.endpoints {
		pause := c.findings[endpoint].pause(c.now(), noneIsOpen)
		if pause == 0 && (asked&^answered)>>i&1 != 0 {
			pause = recheck
		}
		if pause != 0 && time.Since(c.checked) >= pause {
			return true
		}
	}
	return false
}

// now is the time of the cluster, which the log compares with the time of a verdict.
func (c *endpointChecker) now() time.Time { return c.cluster.View().Clock().Now() }

// check gathers evidence about all endpoints, and judges them.
func (c *endpointChecker) check(ctx context.Context) {
	epoch := c.cluster.Epoch()
	all := c.gather(ctx)
	c.checked = time.Now()
	if ctx.Err() != nil || c.cluster.Fenced() || c.cluster.Epoch() != epoch {
		return // this member may have been silent on purpose
	}
	if c.root.WasBehind(recheck) {
		return // it may have lost the probes and the answers by itself, and NATs may have closed meanwhile
	}
	state := c.cluster.View().State()
	noneIsOpen := !anyEndpointOpen(state)
	for i, endpoint := range c.endpoints {
		f, e := c.findings[endpoint], &all[i]
		e.noneIsOpen = noneIsOpen
		before := f.verdict
		f.judge(e, c.now())
		c.logVerdict(endpoint, before)
		_, known := c.desertedAt[endpoint]
		switch {
		case f.closed():
			isNew := before != f.verdict && slices.Contains(c.used, endpoint)
			c.stranded = c.stranded || isNew || f.hasClosedAgain || e.shutsClientsOut() // clients may come while it waits to count as open
			delete(c.desertedAt, endpoint)
		case e.Answered > 0:
			delete(c.desertedAt, endpoint)
		case e.deserted() && !known:
			c.desertedAt[endpoint] = time.Now()
			if len(openTo(state, c.cluster.ID())) > 0 {
				c.trials[endpoint] = &trial{clients: c.roll.Release(i), until: time.Now().Add(trialFor)}
			}
		}
	}
}

func (c *endpointChecker) gather(ctx context.Context) []evidence {
	var testimonies []cluster.Testimony
	var wg sync.WaitGroup
	wg.Go(func() { testimonies = c.cluster.Witnesses.Check(ctx, c.endpoints) })
	c.callRoll(ctx)
	wg.Wait()
	all := c.outlastLoss(ctx, testimonies)
	for i, endpoint := range c.endpoints {
		e := &all[i]
		inDoubt := c.findings[endpoint].closed() || e.Answered == 0 && len(e.Silent) > 0
		if inDoubt && e.Testimony == (cluster.Testimony{}) {
			wg.Go(func() { e.Testimony = c.cluster.Witnesses.CheckOwn(ctx, endpoint) })
		}
	}
	wg.Wait()
	return all
}

// callRoll asks the chosen clients, and asks again while an endpoint lacks answers.
func (c *endpointChecker) callRoll(ctx context.Context) {
	c.roll.Call()
	for try := 1; ; try++ {
		wait.For(ctx, rollPause)
		all := c.roll.Attendance()
		lacksAnswers := slices.ContainsFunc(all, func(a packetpath.Attendance) bool { return len(a.Silent) > a.Answered })
		if !lacksAnswers || try == rollRepeats {
			return
		}
		c.roll.Repeat()
	}
}

// outlastLoss returns the evidence about each endpoint. It first asks the silent clients again, while loss may explain their silence.
func (c *endpointChecker) outlastLoss(ctx context.Context, testimonies []cluster.Testimony) []evidence {
	others := len(cluster.Ring(c.cluster.View().State(), c.cluster.ID()))
	all := make([]evidence, len(c.endpoints))
	for try := rollRepeats; ; try++ {
		mayBeLoss := false
		for i, attendance := range c.roll.Attendance() {
			all[i] = evidence{Testimony: testimonies[i], Attendance: attendance}
			mayBeLoss = mayBeLoss || all[i].mayBeLoss(others) && !c.findings[c.endpoints[i]].closed()
		}
		if !mayBeLoss || try == mostRepeats {
			return all
		}
		c.roll.Repeat()
		wait.For(ctx, rollPause)
	}
}

func (c *endpointChecker) logVerdict(endpoint netip.AddrPort, before fsm.Verdict) {
	switch f := c.findings[endpoint]; {
	case f.verdict == before:
	case f.closed():
		c.log.Warn("devices cannot reach an endpoint; check the firewall", "address", endpoint.String())
	case f.verdict == fsm.EndpointNoProbe:
		c.log.Warn("devices reach an endpoint, but other members do not", "address", endpoint.String())
	default:
		c.log.Info("an endpoint is reached again", "address", endpoint.String())
	}
}

// publish writes the verdicts to the log, and then gives up the clients of closed endpoints. After a failure, the next step tries again.
func (c *endpointChecker) publish(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, logWithin)
	defer cancel()
	err := c.writeNotes(ctx)
	if err == nil && c.stranded {
		err = c.releaseClients(ctx)
	}
	if err != nil {
		c.log.Debug("verdict on the endpoints not logged yet", "error", err) // the status reports a missing quorum
	}
}

func (c *endpointChecker) writeNotes(ctx context.Context) error {
	var notes []fsm.EndpointNote
	for _, endpoint := range c.endpoints {
		if f := c.findings[endpoint]; f.verdict != fsm.EndpointOpen {
			notes = append(notes, fsm.EndpointNote{Endpoint: endpoint, Verdict: f.verdict, Since: f.since.UnixMilli()})
		}
	}
	for {
		state := c.cluster.View().State()
		edit := state.NoteEndpoints(c.cluster.ID(), notes)
		if edit == nil || state.Feature() < fsm.KindDocument.Level() { // in such an old log, the probes must do
			return nil
		}
		commands, err := state.ChangeRecords(edit)
		if err == nil {
			_, err = c.cluster.Propose(ctx, &fsm.Batch{Commands: commands})
		}
		if !errors.Is(err, record.ErrChanged) {
			return err
		}
	}
}

// releaseClients begins a new epoch, once the clients have somewhere to go.
func (c *endpointChecker) releaseClients(ctx context.Context) error {
	isClosed := func(endpoint netip.AddrPort) bool { return c.findings[endpoint].closed() }
	if !slices.ContainsFunc(c.endpoints, isClosed) {
		c.stranded = false
		return nil
	}
	if !anyEndpointOpen(c.cluster.View().State()) {
		return nil
	}
	keepsClients := slices.ContainsFunc(c.used, func(endpoint netip.AddrPort) bool { return !isClosed(endpoint) })
	if err := c.cluster.Renew(ctx, !keepsClients); err != nil {
		return err
	}
	c.stranded, c.used = false, nil
	return nil
}

// anyEndpointOpen reports whether clients reach any member that takes clients.
func anyEndpointOpen(state *fsm.State) bool {
	for i := range state.Members {
		m := &state.Members[i]
		all := uint32(uint64(1)<<len(m.Endpoints) - 1)
		if m.Status == fsm.StatusUp && !m.Draining() && state.Unreached(m) != all {
			return true
		}
	}
	return false
}

// watched returns the endpoints that are worth a probe each second: they have clients, and answer probes.
func (c *endpointChecker) watched() []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(c.used), func(e netip.AddrPort) bool { return c.findings[e].verdict != fsm.EndpointOpen })
}

func (c *endpointChecker) showDeserted() {
	var all []netip.AddrPort
	for _, endpoint := range c.endpoints {
		since, ok := c.desertedAt[endpoint]
		if ok && time.Since(since) < desertedFor && !c.roll.HeardSince(slices.Index(c.endpoints, endpoint), since) {
			all = append(all, endpoint)
		} else {
			delete(c.desertedAt, endpoint)
		}
	}
	c.deserted.Store(&all)
}

// Deserted returns the endpoints of this member at which all clients have fallen silent in the last minutes, for no known reason.
func (s *Steering) Deserted() []netip.AddrPort {
	if all := s.checker.deserted.Load(); all != nil {
		return *all
	}
	return nil
}

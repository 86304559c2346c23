package steering

import (
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/wait"
)

// evidence is what one check has found out about an endpoint.
type evidence struct {
	cluster.Testimony
	packetpath.Attendance
	noneIsOpen bool // the log counts no endpoint of any member as open
}

// clientsAnswer reports whether at least half of the clients have answered. A few may be inside the firewall.
func (e *evidence) clientsAnswer() bool { return e.Answered > 0 && e.Answered >= len(e.Silent) }

func (e *evidence) probesFail() bool { return e.Failed > 0 && e.Reached == 0 }

// shutsClientsOut reports whether neither probes nor most of the endpoint's clients get through.
func (e *evidence) shutsClientsOut() bool { return e.probesFail() && len(e.Silent) > e.Answered }

// deserted reports whether all clients have fallen silent at once. Those behind one address may only have lost their line.
func (e *evidence) deserted() bool { return e.Answered == 0 && e.SilentAddresses >= 2 }

// mayBeLoss reports whether silent clients would decide the verdict, although two members do not confirm that the endpoint is closed.
// others is the number of members that were asked.
func (e *evidence) mayBeLoss(others int) bool {
	isConfirmed := e.Reached == 0 && e.Failed >= min(2, others)
	return !isConfirmed && (e.deserted() || e.shutsClientsOut())
}

const (
	// An endpoint opens after it has answered for some time. The time doubles with each relapse, until the probes in the log overrule it.
	firstHold    = 10 * time.Second
	longestHold  = fsm.ClosedAtLeast
	relapseAfter = 10 * time.Minute

	// An endpoint without clients closes when mostDoubts probes have failed, in at least two checks in a row. On a line that loses 30 % of
	// the packets, one probe in 15 fails, and often only one member answers in time.
	mostDoubts = 4
)

// finding is the verdict on an endpoint, with the history that the next one needs.
type finding struct {
	verdict fsm.Verdict
	since   time.Time

	doubts    int           // failed probes of the last checks, which had no clients to confirm them
	survivors int           // clients that still answered when the endpoint was closed
	goodSince time.Time     // since when a closed endpoint answers; zero: it does not
	hold      time.Duration // for how long it must

	// hasClosedAgain is set if the last check has ended that wait. Devices of other members may have come meanwhile.
	hasClosedAgain bool
}

func (f *finding) closed() bool { return f.verdict.Closed() }

// judge updates the verdict after a check.
func (f *finding) judge(e *evidence, now time.Time) {
	doubts := f.doubts
	f.doubts, f.hasClosedAgain = 0, false
	switch {
	case f.closed():
		f.judgeClosed(e, now)
	case !e.probesFail():
		f.set(fsm.EndpointOpen, now)
	case e.clientsAnswer():
		f.set(fsm.EndpointNoProbe, now)
	case len(e.Silent) > 0:
		f.close(fsm.EndpointClosed, e.Answered, now)
	case f.verdict == fsm.EndpointNoProbe: // its clients have left, which proves nothing
	case doubts > 0 && doubts+e.Failed >= mostDoubts:
		f.close(fsm.EndpointClosed, 0, now)
	default:
		f.doubts = doubts + e.Failed
	}
}

func (f *finding) judgeClosed(e *evidence, now time.Time) {
	good := e.clientsAnswer() && e.Answered > f.survivors
	if f.verdict == fsm.EndpointClosed {
		good = good || !e.probesFail()
	} else {
		good = good || now.Sub(f.since) >= fsm.NoClientFor
	}
	holds := !e.noneIsOpen // without an open endpoint, the hold would keep clients at closed ones
	switch {
	case !good:
		f.hasClosedAgain, f.goodSince = !f.goodSince.IsZero(), time.Time{}
	case holds && f.goodSince.IsZero():
		f.goodSince = now
	case holds && now.Sub(f.goodSince) < f.hold: // it must go on answering
	case e.probesFail() && e.clientsAnswer():
		f.set(fsm.EndpointNoProbe, now)
	default:
		f.set(fsm.EndpointOpen, now)
	}
}

func (f *finding) close(verdict fsm.Verdict, survivors int, now time.Time) {
	if now.Sub(f.since) > relapseAfter {
		f.hold = 0
	}
	f.hold = wait.Backoff{First: firstHold, Max: longestHold}.Next(f.hold)
	f.survivors, f.goodSince = survivors, time.Time{}
	f.set(verdict, now)
}

func (f *finding) set(verdict fsm.Verdict, now time.Time) {
	if verdict != f.verdict {
		f.verdict, f.since = verdict, now
	}
}

// pause returns the time until the endpoint needs its next check, or 0 if only a suspicion starts one. A firewall rule is often taken back
// at once, and otherwise stays for long. While no endpoint of the cluster is open, all clients wait for the first one that is.
func (f *finding) pause(now time.Time, noneIsOpen bool) time.Duration {
	const shortest, longest = 2 * time.Second, 15 * time.Second
	switch {
	case f.doubts > 0, f.closed() && (noneIsOpen || !f.goodSince.IsZero()):
		return shortest
	case f.verdict == fsm.EndpointOpen:
		return 0
	}
	return min(max(shortest, now.Sub(f.since)/10), longest)
}

// traffic notices when steady traffic from clients stops.
type traffic struct {
	total uint64
	busy  int // ticks in a row with traffic
}

// stopped takes the number of packets so far, once a tick.
func (t *traffic) stopped(total uint64) bool {
	const steadyPackets, steadyTicks = 2, 3
	packets, wasSteady := total-t.total, t.busy >= steadyTicks
	t.total = total
	switch {
	case packets >= steadyPackets:
		t.busy++
	case packets == 0 || !wasSteady:
		t.busy = 0
	}
	return packets == 0 && wasSteady
}

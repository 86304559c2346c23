package otherroots

import (
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/transport/loss"
)

// This file has the decisions of probes.go, as functions of values. Times are in ms.
const (
	rootProbeEvery = 1_000 // between two probes of an address that this member watches
	rootAlertEvery = 500   // the same while it or a neighbouring address is in doubt
	rootRetryEvery = 200   // the same after a missed probe; zerotier-one answers one ECHO in 166 ms
	rootTurnEvery  = 5_000 // between two probes of the address that takes the detours, and of one other in turn

	rootProbesLost = 3 // probes in a row with the same defect, which tell the kind of a failure
	rootProbesKept = 3 // good probes in a row, after which a root is well again
	// An address has failed after this many missed probes in a row: the fewest without loss, and the most with any loss.
	rootLeastMissed, rootMostMissed = 5, 15
	// An address does not relay after this many probes in a row that it has only answered. At any rate of loss, at most one probe in four
	// loses its relayed packet and keeps its ECHO.
	rootOnlyAnswered = 8

	witnessesWithin = 1_000  // after the first missed probe, in which other members can answer that they reach the address
	witnessFor      = 2_000  // for which their answer counts
	rescueTakes     = 15_000 // after a failure, for which a root must keep its promise to move the devices by itself
)

// probeCounts counts the last probes that had the same result.
type probeCounts struct {
	unanswered, good int
	unrelayed        int // since the last good probe
	onlyAnswered     int // those of them that came after the last unanswered probe
}

// count adds the result of a probe.
func (c *probeCounts) count(answered, relayed bool) {
	switch {
	case !answered:
		*c = probeCounts{unanswered: c.unanswered + 1, unrelayed: c.unrelayed}
	case !relayed:
		*c = probeCounts{unrelayed: c.unrelayed + 1, onlyAnswered: c.onlyAnswered + 1}
	default:
		*c = probeCounts{good: c.good + 1}
	}
}

// judge returns the verdict that follows the present one. It counts probes, not time, so a member that was paused misjudges nobody.
func (c probeCounts) judge(present RootVerdict) RootVerdict {
	switch {
	case c.unanswered >= rootProbesLost:
		return RootSilent
	case c.unanswered == 0 && c.unrelayed >= rootProbesLost:
		return RootNotRelaying
	case c.good >= rootProbesKept, c.good > 0 && present == RootUnknown:
		return RootWell
	}
	return present
}

// rootEvidence is what this member knows about one address of another root.
type rootEvidence struct {
	counts      probeCounts
	history     loss.History
	runSinceMs  int64 // when the present run of good or of missed probes began
	witnessedMs int64 // when another member last reached the address
	sendsMs     int64 // when the address last sent a probe of its own to this member
}

// add adds the result of a probe.
func (e *rootEvidence) add(answered, relayed bool, now int64) {
	good := answered && relayed
	if good != (e.counts.good > 0) || e.runSinceMs == 0 {
		e.runSinceMs = now
	}
	if good && e.unreached() {
		e.history >>= e.history.Missed() // an outage says nothing about loss
	}
	e.counts.count(answered, relayed)
	e.history = e.history.Add(good)
}

// unreached reports whether this member has missed more probes than loss explains.
func (e *rootEvidence) unreached() bool { return e.history.Failed(rootLeastMissed, rootMostMissed) }

// retries reports whether the last probe was missed, and more are needed to tell why.
func (e *rootEvidence) retries() bool { return e.history.Missed() > 0 && !e.unreached() }

// mayBeNewLoss reports whether the address misses probes, but still sends its own or answers some. The history knows nothing of loss that
// has just begun, so such an address needs as many missed probes as one with any loss.
func (e *rootEvidence) mayBeNewLoss() bool {
	switch missed := e.history.Missed(); {
	case missed == 0, missed >= rootMostMissed:
		return false
	case e.counts.unanswered > 0:
		return e.sendsMs >= e.runSinceMs
	}
	return e.counts.onlyAnswered < rootOnlyAnswered
}

// verdict returns the verdict that follows the present one. An address stays well while loss explains its silence, or another member
// reaches it: then the fault is on the way there.
func (e *rootEvidence) verdict(present RootVerdict, hasWitnesses bool, now int64) RootVerdict {
	next := e.counts.judge(present)
	switch {
	case next == RootWell, present == RootNotRelaying:
		return next
	case present == RootSilent && e.counts.unrelayed >= rootMostMissed: // fewer may be loss on a root that is just back
		return next
	case present == RootSilent:
		return present
	}
	mayBeWitnessed := now-e.runSinceMs < witnessesWithin || now-e.witnessedMs < witnessFor
	if !e.unreached() || present == RootWell && (hasWitnesses && mayBeWitnessed || e.mayBeNewLoss()) {
		return present
	}
	return next
}

// probeReasons are the reasons for probes of one address.
type probeReasons struct {
	retries  bool // see [watchedRoot.needsRetry]
	alert    bool // another member has asked about it, or another address of its root is in doubt
	assigned bool // this member watches it for the cluster
	open     bool // it is new, or has failed after it was well
	via      bool // detours go there
}

// period returns the time between two probes, or 0 if the address is probed only in turn.
func (r probeReasons) period() int64 {
	switch {
	case r.retries:
		return rootRetryEvery
	case r.alert:
		return rootAlertEvery
	case r.assigned, r.open:
		return rootProbeEvery
	case r.via:
		return rootTurnEvery
	}
	return 0
}

// rootFate is what has become of one address, as far as resets depend on it.
type rootFate struct {
	verdict    RootVerdict
	wasWell    bool
	takenOver  bool  // the devices were reset because it had failed
	promised   bool  // since it fell silent, its root has said at another address that it moves the devices of dead members
	sinceMs    int64 // when the probes began that have led to the verdict
	lastSweeps [recovery.ScopeCount]int64
}

// sweep returns which devices must be reset now, and the next value of takenOver. A sweep that has begun since the change has seen it.
func (f rootFate) sweep(now int64) (kind recovery.Scope, takenOver bool) {
	switch {
	case f.verdict == RootWell, f.verdict == RootUnknown:
		return noSweep, false
	case f.takenOver, !f.wasWell:
		return noSweep, true
	case f.verdict == RootSilent && (f.promised || now-f.sinceMs > rescueTakes+rootMostMissed*rootRetryEvery):
		kind = recovery.OldClients
	default:
		kind, takenOver = recovery.Unattached, true
	}
	if f.wasSwept(kind) {
		kind = noSweep
	}
	return kind, takenOver
}

// wasSwept reports whether a sweep that includes a kind has begun since the change.
func (f rootFate) wasSwept(kind recovery.Scope) bool {
	for including := kind; including < recovery.ScopeCount; including++ {
		if f.lastSweeps[including] > f.sinceMs {
			return true
		}
	}
	return false
}

// noSweep is the scope if the other roots give no cause for a sweep, which is a reset of all devices in a scope.
const noSweep = recovery.OneDevice

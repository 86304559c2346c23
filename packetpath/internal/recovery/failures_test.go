package recovery

import (
	"testing"

	"github.com/rootd/rootd/packetpath/internal/timing"
)

func TestWhomAFailureConcerns(t *testing.T) {
	const failed, now = 3, start + timing.Minute
	keepalives := func(lastMs int64) func(*Record) {
		return func(r *Record) {
			r.NoteKeepalive(false, lastMs-timing.Tick)
			r.NoteKeepalive(false, lastMs)
		}
	}
	relaysHere, hasTurnedAway, relaysElsewhere := keepalives(now), keepalives(now-2*timing.Tick), keepalives(now-timing.Minute)
	cameFromIt := func(r *Record) {
		relaysHere(r)
		r.NoteFormer(failed)
	}
	for _, c := range []struct {
		name   string
		why    Reason
		agoMs  int64
		device func(*Record)
		isOld  bool
		want   bool
	}{
		{"it relays here", RootFailed, 0, relaysHere, false, false},
		{"it relays elsewhere", RootFailed, 0, relaysElsewhere, false, true},
		{"it turns away minutes after the failure", RootFailed, 4 * timing.Minute, hasTurnedAway, false, true},
		{"it must have dropped its dead path", RootFailed, timing.PathExpiry, hasTurnedAway, false, false},
		{"it has come from the member", FormerMemberFailed, 0, cameFromIt, false, true},
		{"it has never left this one", FormerMemberFailed, 0, relaysHere, false, false},
		{"it may have turned to the member", FormerMemberFailed, 0, hasTurnedAway, false, true},
		{"it has long relayed through another root", FormerMemberFailed, 0, relaysElsewhere, false, false},
		{"its first keepalive is yet to come", FormerMemberFailed, 0, func(r *Record) { r.NoteHello(now - timing.Second) }, false, true},
		{"an old client uses any member", RootMemberFailed, 0, relaysHere, true, true},
		{"a new one is moved by its root", RootMemberFailed, 0, relaysElsewhere, false, false},
		{"this member is back", MemberBack, 0, relaysHere, false, true},
		{"it has come later", MemberBack, timing.Minute, relaysHere, false, false},
	} {
		var fs Failures
		var r Record
		fs.Add(c.why, failed, now-c.agoMs)
		c.device(&r)
		if got := fs.Concerning(&r, c.isOld, false, now); got.Has(c.why) != c.want {
			t.Errorf("%v, %s: concerned is %t, want %t", c.why, c.name, got.Has(c.why), c.want)
		}
	}
}

func TestADeviceIsResetOnceForEachFailure(t *testing.T) {
	var fs Failures
	var r Record
	for i, why := range []Reason{RootFailed, EndpointClosed, RootFailed, MemberBack, MemberBack} {
		now := start + int64(i)
		fs.Add(why, 0, now)
		if got := fs.Concerning(&r, false, false, now); got != why.Set() {
			t.Errorf("failure %d: the reasons are %b, want only %v", i+1, got, why)
		}
		r.SettleFailures(fs.Latest())
		if got := fs.Concerning(&r, false, false, now); got != 0 {
			t.Errorf("after the reset for failure %d, the reasons are %b", i+1, got)
		}
	}
}

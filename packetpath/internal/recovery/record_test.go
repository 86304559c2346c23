package recovery

import (
	"testing"
	"time"
)

// start is a time at which the tests begin, in ms.
const start = 1_700_000_000_000

func TestSinceKeepalive(t *testing.T) {
	const wraps = 1 << 32
	for _, c := range []struct{ last, now, want int64 }{
		{wraps + 1_000, wraps + 6_000, 5_000},
		{wraps - 1_000, wraps + 4_000, 5_000},
		{wraps + 1_003, wraps + 1_000, 0},
	} {
		var r Record
		r.NoteKeepalive(false, c.last)
		if got := r.SinceKeepalive(c.now); got != c.want {
			t.Errorf("keepalive at %d, now %d: %d ms, want %d", c.last, c.now, got, c.want)
		}
	}
}

func TestWhatThePausesBetweenKeepalivesShow(t *testing.T) {
	for _, c := range []struct {
		name                string
		pauses              []int64 // s
		isSlow, expectsNext bool
	}{
		{"an ordinary client", []int64{5, 5}, false, true},
		{"it may have been elsewhere for five ticks", []int64{5, 25}, true, true},
		{"it was", []int64{5, 25, 5}, false, true},
		{"low-bandwidth mode", []int64{25, 25}, true, false},
		{"one of its keepalives is lost", []int64{25, 25, 50}, true, false},
	} {
		var r Record
		now := int64(start)
		r.NoteKeepalive(false, now)
		for _, pause := range c.pauses {
			now += pause * 1000
			r.NoteKeepalive(false, now)
		}
		if r.IsSlow() != c.isSlow || r.ExpectsKeepalive(now) != c.expectsNext {
			t.Errorf("%s: slow is %t, the next is expected: %t", c.name, r.IsSlow(), r.ExpectsKeepalive(now))
		}
	}
}

func TestWhichHelloIsARestart(t *testing.T) {
	for since, want := range map[time.Duration]bool{
		0:                       false, // from another socket
		1900 * time.Millisecond: false, // the same, and the time was rounded down
		3 * time.Second:         true,
		215 * time.Second:       true,
		225 * time.Second:       false,
		250 * time.Second:       false, // lowBandwidthMode
		5 * time.Minute:         true,  // the regular one went to another member
		450 * time.Second:       false, // the regular one got lost, and this is the next
		470 * time.Second:       true,
		time.Hour:               false, // its peers have dropped their paths to it
	} {
		var r Record
		r.SetHelloMs(start)
		if got := r.NoteHello(start + since.Milliseconds()); got != want {
			t.Errorf("a HELLO %v after the last one: restart is %t, want %t", since, got, want)
		}
	}
}

func TestWhoIsResetForARestart(t *testing.T) {
	for name, c := range map[string]struct {
		helloAgo, keepaliveAgo int64 // 0: unknown
		want                   Reason
	}{
		"the regular HELLO is not due":           {helloAgo: 60_000, keepaliveAgo: 5_000, want: PeerRestarted},
		"it may be, and a keepalive is":          {keepaliveAgo: 5_000, want: HubChanged},
		"it may be, and keepalives go elsewhere": {want: HubChanged},
		"it may be, but no keepalive is due yet": {keepaliveAgo: 2_000, want: PeerRestarted},
	} {
		var r Record
		if c.helloAgo != 0 {
			r.SetHelloMs(start - c.helloAgo)
		}
		if c.keepaliveAgo != 0 {
			r.NoteKeepalive(false, start-c.keepaliveAgo)
		}
		if got := r.ReasonOfRestart(start); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestWhichHelloOfAnArrivingClientIsKept(t *testing.T) {
	for age, isRenewed := range map[time.Duration]bool{
		10 * time.Second:  false, // a call has caused the new one
		215 * time.Second: false,
		225 * time.Second: true,
		time.Hour:         true,
	} {
		var r Record
		r.SetHelloMs(start)
		now := start + age.Milliseconds()
		r.RenewHello(now)
		if r.HasHelloAt(now) != isRenewed || r.HasHelloAt(start) == isRenewed {
			t.Errorf("with a HELLO of %v ago, the record has that of %d ms ago", age, now-r.HelloMs())
		}
	}
}

func TestAHelloAfterACallIsNoRestart(t *testing.T) {
	var r Record
	r.NoteCalled(start)
	if r.NoteHello(start + 100) {
		t.Error("the HELLO after a redirect counts as a restart")
	}
	if !r.NoteHello(start + 5_000) {
		t.Error("a later one does not")
	}
}

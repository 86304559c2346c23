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

func TestWhichHelloIsARestart(t *testing.T) {
	for since, want := range map[time.Duration]bool{
		0:                         false, // from another socket
		1900 * time.Millisecond:   false, // the same, and the time was rounded down
		3 * time.Second:           true,
		215 * time.Second:         true,
		225 * time.Second:         false,
		250 * time.Second:         false, // lowBandwidthMode
		5 * time.Minute:           true,  // the regular one went to another member
		50 * 365 * 24 * time.Hour: true,  // there never was one
	} {
		var r Record
		r.SetHelloMs(start)
		if got := r.NoteHello(true, start+since.Milliseconds()); got != want {
			t.Errorf("a HELLO from a new port, %v after the last one: restart is %t, want %t", since, got, want)
		}
	}
}

func TestCopiesOfAHelloCountOnce(t *testing.T) {
	var r Record
	for i, c := range []struct{ hasNewPort, want bool }{{false, false}, {true, true}, {true, false}} {
		if got := r.NoteHello(c.hasNewPort, start+int64(i)); got != c.want {
			t.Errorf("copy %d: restart is %t, want %t", i, got, c.want)
		}
	}
	r.NoteCalled(start + 60_000)
	if r.NoteHello(true, start+60_100) {
		t.Error("the HELLO after a redirect counts as a restart")
	}
}

func TestSparedDeviceIsOwedAResetWhenItTurnsAway(t *testing.T) {
	var r Record
	r.NoteKeepalive(false, start)
	r.Note(RootFailed, Spare)
	if owed := r.Owed(start + KeepaliveOverdue); owed != 0 {
		t.Errorf("%b is owed while the keepalives come", owed)
	}
	if owed := r.Owed(start + KeepaliveOverdue + 1); owed != TurnedAway.Set() {
		t.Errorf("%b is owed after they have stopped, want %v", owed, TurnedAway)
	}
}

package link

import (
	"testing"
	"time"
)

// probedLine is a path whose probes go out once a second, in a time of its own.
type probedLine struct {
	path
	now     time.Duration
	pending []sentProbe
}

type sentProbe struct {
	sequence uint32
	sent     time.Duration
}

func (l *probedLine) sendProbe() {
	l.now += time.Second
	l.pending = append(l.pending, sentProbe{l.probe(), l.now})
}

// answer answers the oldest probes, until some are left.
func (l *probedLine) answer(left int, after time.Duration) {
	for ; len(l.pending) > left; l.pending = l.pending[1:] {
		l.echo(l.pending[0].sequence, int64(l.pending[0].sent), int64(l.now+after))
	}
}

func TestLateEchoes(t *testing.T) {
	const usual, inQueue = 20 * time.Millisecond, 6
	calm := func() *probedLine {
		l := &probedLine{}
		for range 20 {
			l.sendProbe()
			l.answer(0, usual)
		}
		for range inQueue {
			l.sendProbe()
		}
		return l
	}

	t.Run("a member that was paused leaves the round trip as it was", func(t *testing.T) {
		l := calm()
		l.answer(0, usual)
		l.sendProbe()
		l.answer(0, usual)
		if rtt := l.rtt(); rtt.Smoothed != usual || rtt.Deviation > time.Millisecond {
			t.Errorf("%+v, want %v without a deviation", rtt, usual)
		}
	})
	t.Run("a queue that lasts is measured", func(t *testing.T) {
		l := calm()
		for range 2 * inQueue {
			l.sendProbe()
			l.answer(inQueue, usual)
		}
		if rtt, want := l.rtt(), inQueue*time.Second+usual; rtt.Last != want {
			t.Errorf("%+v, want %v", rtt, want)
		}
	})
}

package world

import (
	"io"
	"net/netip"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestScale runs six and six members and a crowd through the events of a scenario, and prints a row for each. It fails if devices are out
// for too long, or a member that works is declared down. docs/internals/measurements.md has the results.
func TestScale(t *testing.T) {
	s := replayedScenario(t)
	r := &scaleRun{scenario: s, out: os.Stdout, started: map[*host]time.Time{}}
	withTwoRoots(t, s.Seed, r.connect, func(fleet *twoRoots) {
		r.twoRoots = fleet
		r.setCores(s.Cores)
		r.startMembers()
		r.startCrowd()
		for _, name := range s.ChosenEvents() {
			scaleEvents[name](r)
		}
	})
}

// 12.5 MB take a second at 100 Mbit/s, and their headers a little more. Datagrams wait behind them, or are dropped.
func TestLinkOfAMemberHasABandwidth(t *testing.T) {
	onEarth(t, 1, func(t *testing.T, e *earth) {
		n := newScaleInternet(e, 0)
		from, to := netip.MustParseAddrPort("45.0.1.1:1"), netip.MustParseAddrPort("45.0.2.1:1")
		n.limit(to.Addr(), 100_000_000)
		listener, err := e.tcp.Host(to.Addr()).Listen(to.Port())
		if err != nil {
			t.Fatal(err)
		}
		sender, err := e.tcp.Host(from.Addr()).Dial(t.Context(), to.String())
		if err != nil {
			t.Fatal(err)
		}
		receiver, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			defer sender.Close()
			for range 250 {
				_, _ = sender.Write(make([]byte, 50_000)) // the receiver counts the bytes
			}
		}()
		began := time.Now()
		synctest.Wait()
		if f := n.fate(from, to, nil); f.Drop || f.Delay < 100*time.Millisecond {
			t.Errorf("a datagram behind a full window: %+v", f)
		}
		got, err := io.Copy(io.Discard, receiver)
		if took := time.Since(began); err != nil || got != 12_500_000 || took < time.Second || took > 1100*time.Millisecond {
			t.Errorf("%d bytes in %v, error %v", got, took, err)
		}
		n.segmentQueue(from.Addr(), to.Addr(), 4<<20)
		if f := n.fate(from, to, nil); !f.Drop {
			t.Errorf("a datagram at a full queue: %+v", f)
		}
	})
}

func TestShortfall(t *testing.T) {
	for want, devices := range map[string][]int{
		"0 - - -":             {0, 0},
		"200 1 s 2 s 3 s":     {200, 100, 2, 0, 0},
		"200 3 s 4 s 4 s":     {200, 0, 101, 3, 0}, // a relapse counts
		"200 2 s 2 s never":   {0, 200, 1},
		"9 never never never": {9},
	} {
		var s shortfall
		for second, n := range devices {
			s.note(time.Duration(second)*time.Second, n)
		}
		if got := strings.Join(strings.Fields(s.String()), " "); got != want {
			t.Errorf("%v: %q, want %q", devices, got, want)
		}
	}
}

func TestLongestOutageOfADevice(t *testing.T) {
	var o deviceOutages
	for _, out := range [][]int{{1, 2}, {2}, {3}, {3, 1}, {3, 1}, {2, 4}, nil, {3}} {
		o.note(out)
	}
	if o.longest != 3*time.Second || o.device != 3 {
		t.Errorf("device %d for %v, want device 3 for 3s", o.device, o.longest)
	}
}

func TestLongestShortfall(t *testing.T) {
	var s shortfall
	for second, n := range []int{0, 5, 5, 0, 1, 9, 1, 0, 2} {
		s.note(time.Duration(second)*time.Second, n)
	}
	if got := s.longest(); got != 3*time.Second {
		t.Errorf("%v, want 3s", got)
	}
}

package packetpath_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// inLabOfThree runs f with three members. While cutOff is set, the first one hears no other.
func inLabOfThree(t *testing.T, f func(l *lab, cutOff *atomic.Bool)) {
	t.Helper()
	var cutOff atomic.Bool
	options := func(o *packetpath.Options) {
		o.KeepWarm = 25 * time.Second
		o.Silence = func(member uint16) (time.Duration, bool) {
			if member != 1 && cutOff.Load() {
				return time.Minute, true
			}
			return 0, true
		}
	}
	inCluster(t, 3, options, func(l *lab) {
		l.rescue(nil)
		f(l, &cutOff)
	})
}

// measuringClient keeps the latency of its path as a real client does.
type measuringClient struct {
	*client
	ahead   time.Duration // of its clock
	latency int64         // ms
	samples int
}

func (c *measuringClient) clock() uint64 { return uint64(time.Now().Add(c.ahead).UnixMilli()) }

func (c *measuringClient) sendHello() {
	c.measure(c.hello(func(h *vl1.Hello) { h.Clock = c.clock() }))
}

func (c *measuringClient) sendEcho() { c.measure(c.send(c.Packet(vl1.VerbEcho))) }

// measure takes the answers to a request, until the root is silent.
func (c *measuringClient) measure(request uint64) {
	c.Helper()
	c.samples = 0
	for p := c.next(); p != nil; p = c.next() {
		inRe, id, body, err := vl1.DecodeOK(p)
		if err != nil || inRe != vl1.VerbHello || id != request {
			continue
		}
		var ok vl1.OKHello
		if err := vl1.DecodeOKHello(body, &ok); err != nil {
			c.Fatal(err)
		}
		if ok.Clock > c.clock() {
			c.Errorf("the timestamp is %d ms ahead of the client's clock", ok.Clock-c.clock())
		}
		c.latency = (c.latency + int64(c.clock()-ok.Clock)) / 2
		c.samples++
	}
}

// A client that has left a member sends it no HELLO. With the claimed latency, it would prefer the next member that is cut off.
func TestEchoCorrectsTheLatencyThatAMemberHasClaimed(t *testing.T) {
	const claimed, corrected = 500, 150 // ms: at least, at most
	for _, tc := range []struct {
		name         string
		ahead, drift time.Duration // of the client's clock
		staysCutOff  bool
		pause        time.Duration
		newPort      bool
		isCorrected  bool
	}{
		{name: "at once", isCorrected: true},
		{name: "with a wrong clock", ahead: -1000 * time.Hour, isCorrected: true},
		{name: "with a clock that is far ahead", ahead: 1_000_000 * time.Hour, isCorrected: true},
		{name: "with a slow clock", pause: 200 * time.Second, drift: -100 * time.Millisecond, isCorrected: true},
		{name: "when the clock is no longer known", pause: 250 * time.Second},
		{name: "while the member is cut off", staysCutOff: true},
		{name: "from an address that has not answered", newPort: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLabOfThree(t, func(l *lab, cutOff *atomic.Bool) {
				c := &measuringClient{client: l.client(1, "192.0.2.7:40000").attach(), ahead: tc.ahead}
				cutOff.Store(true)
				c.reports()
				c.sendHello()
				if c.latency < claimed {
					t.Fatalf("while the member is cut off, the latency is %d ms", c.latency)
				}

				cutOff.Store(tc.staysCutOff)
				for end := time.Now().Add(max(tc.pause, time.Second)); time.Now().Before(end); {
					c.reports()
				}
				c.ahead += tc.drift
				if tc.newPort {
					c.client = c.from("192.0.2.7:40001")
				}
				c.sendEcho()
				if tc.isCorrected && c.latency > corrected || !tc.isCorrected && c.samples > 0 {
					t.Errorf("%d answers give a latency of %d ms; want a correction: %t", c.samples, c.latency, tc.isCorrected)
				}
			})
		})
	}
}

func TestHelloEndsTheCorrectionOfTheLatency(t *testing.T) {
	inLabOfThree(t, func(l *lab, cutOff *atomic.Bool) {
		c := &measuringClient{client: l.client(1, "192.0.2.7:40000").attach()}
		cutOff.Store(true)
		c.reports()
		c.sendHello()
		cutOff.Store(false)
		c.reports()
		c.sendEcho()
		c.sendHello()
		if c.latency != 0 {
			t.Errorf("after a HELLO, the latency is %d ms, want the true 0", c.latency)
		}
		c.sendEcho()
		if c.samples > 0 {
			t.Errorf("an ECHO after the HELLO gets %d estimates", c.samples)
		}
	})
}

// The pulse stops because the other members have taken the client. A reset would bring it back to a member that cannot relay.
func TestCutOffMemberDoesNotResetAClientThatHasLeft(t *testing.T) {
	inLabOfThree(t, func(l *lab, cutOff *atomic.Bool) {
		device := started(l.client(1, "192.0.2.7:40000"))
		cutOff.Store(true)
		device.liveWithPulse(20 * time.Second)
		resets, checks := l.count(packetpath.PathResets), l.count(packetpath.PathChecks)
		device.live(20 * time.Second)
		if l.count(packetpath.PathChecks) == checks {
			t.Fatal("the member has not noticed that the pulse has stopped")
		}
		if got := l.count(packetpath.PathResets) - resets; got != 0 {
			t.Errorf("the client is reset %d times", got)
		}
	})
}

// The long round trip must not send the client to a root that it cannot reach either, nor keep it away afterwards.
func TestClientIsResetWhenItsMemberWithdrawsAndReturns(t *testing.T) {
	inLabOfThree(t, func(l *lab, cutOff *atomic.Bool) {
		c := &measuringClient{client: l.client(1, "192.0.2.7:40000").attach()}
		cutOff.Store(true)
		c.reports()
		c.sendHello()
		c.reports()
		cutOff.Store(false)
		c.reports()
		c.reports()
		if reasons := c.reasons(); !slices.Contains(reasons, "member_withdrawn") || reasons[0] == "member_withdrawn" {
			t.Errorf("the client was reset for %v, want member_withdrawn, and again after the return", reasons)
		}
	})
}

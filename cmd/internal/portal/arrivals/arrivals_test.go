package arrivals

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// network answers each check with one stage, after three seconds.
type network struct {
	*Follower

	mu                    sync.Mutex // guards the following fields
	stage                 controller.ArrivalStage
	isBlocked             bool
	checks, running, most int
	reports               []controller.ArrivalStage
}

var phone = Device{1, 2}

func (n *network) do(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *network) check(context.Context, vl2.NetworkID, vl1.Address, controller.Arrival) (a controller.Arrival) {
	n.do(func() { n.checks, n.running, n.most = n.checks+1, n.running+1, max(n.most, n.running+1) })
	<-time.After(3 * time.Second)
	n.do(func() { n.running, a.Stage = n.running-1, n.stage })
	if a.Stage != controller.ArrivalReached {
		a.Finding = "the cause"
	}
	return a
}

func inNetwork(t *testing.T, stage controller.ArrivalStage, test func(*network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &network{stage: stage}
		n.Follower = New(Options{
			Check: n.check, Report: func(_ context.Context, r *Result) { n.do(func() { n.reports = append(n.reports, r.Stage) }) },
			HasAccess: func(Device) (has bool) {
				n.do(func() { has = !n.isBlocked })
				return has
			},
		})
		var running sync.WaitGroup
		running.Go(func() { n.Run(t.Context()) })
		t.Cleanup(running.Wait)
		test(n)
	})
}

func TestSlowDeviceIsNotReported(t *testing.T) {
	inNetwork(t, controller.ArrivalUnreached, func(n *network) {
		n.Follow(phone)
		synctest.Sleep(patience / 2)
		if r := n.Follow(phone); r.IsSettled || r.Stage != controller.ArrivalUnreached || len(n.Failures()) > 0 {
			t.Errorf("within the patience: %+v", r)
		}
		n.do(func() { n.stage = controller.ArrivalReached })
		synctest.Sleep(patience)
		if r := n.Follow(phone); !r.IsIn() || len(n.Failures())+len(n.reports) > 0 {
			t.Errorf("after it was reached: %+v, with the reports %q", r, n.reports)
		}
	})
}

func TestFailureIsReportedOnceAndEnds(t *testing.T) {
	for name, end := range map[string]func(*network){
		"it is reached": func(n *network) { n.do(func() { n.stage = controller.ArrivalReached }) },
		"it is blocked": func(n *network) { n.do(func() { n.isBlocked = true }) },
		"time passes":   func(*network) { synctest.Sleep(followFor) },
	} {
		inNetwork(t, controller.ArrivalUnreached, func(n *network) {
			n.Follow(phone) // and the page is closed
			synctest.Sleep(10 * time.Minute)
			if len(n.Failures()) != 1 || !slices.Equal(n.reports, []controller.ArrivalStage{controller.ArrivalUnreached}) {
				t.Errorf("the failures are %v, and the reports %q", n.Failures(), n.reports)
			}
			end(n)
			synctest.Sleep(2 * idlePause)
			if left := n.Failures(); len(left) > 0 {
				t.Errorf("%s, and the failure stays: %v", name, left)
			}
		})
	}
}

func TestRulesSettleAtOnceAndRequestsAddNoChecks(t *testing.T) {
	inNetwork(t, controller.ArrivalForbidden, func(n *network) {
		for i := range 600 {
			if r := n.Follow(phone); i > 40 && !r.IsSettled {
				t.Fatalf("after %d requests: %+v", i, r)
			}
			synctest.Sleep(100 * time.Millisecond)
		}
		if most := int(time.Minute / watchedPause); n.checks < most/2 || n.checks > most {
			t.Errorf("%d checks in a minute", n.checks)
		}
	})
}

func TestManyDevices(t *testing.T) {
	inNetwork(t, controller.ArrivalForbidden, func(n *network) {
		for a := range vl1.Address(2 * mostFollowed) {
			n.Follow(Device{2, a})
		}
		synctest.Sleep(5 * time.Minute)
		if len(n.Failures()) != mostFollowed || n.most != mostChecks {
			t.Errorf("%d devices are followed, with %d checks at a time", len(n.Failures()), n.most)
		}
		n.Follow(phone)
		synctest.Sleep(2 * time.Minute)
		if r := n.Follow(phone); !r.IsSettled || len(n.Failures()) != mostFollowed {
			t.Errorf("old failures leave no room for a new device: %+v", r)
		}
	})
}

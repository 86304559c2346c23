package netadmin

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// seenHere is the [Presence] of a lone member. It has the last request of each device, in any network.
type seenHere Observations

func (s seenHere) Seen(_ context.Context, _ *network.Entry, first, last vl1.Address) (Observations, bool) {
	seen := Observations(maps.Clone(s))
	maps.DeleteFunc(seen, func(a vl1.Address, _ Observation) bool { return a < first || a > last })
	return seen, true
}

func (s seenHere) SeenLater(context.Context, *network.Entry, []vl1.Address) func() Observations {
	return func() Observations { return Observations(s) }
}

func (seenHere) AnswersAt(context.Context, vl1.Address) string { return "" }
func (seenHere) CloneSources(vl1.Address) []netip.Addr         { return nil }
func (seenHere) Foreign(vl1.Address) *admin.UpstreamDevice     { return nil }

func newService(t testing.TB, l *logtest.Log) *Service {
	t.Helper()
	return New(Options{Root: logtest.Identity(t), View: l.Machine.View(), Log: l, Presence: seenHere{}, Logger: slog.New(slog.DiscardHandler)})
}

// noteRequest makes a device count as online.
func noteRequest(svc *Service, a vl1.Address) {
	svc.presence.(seenHere)[a] = Observation{Asked: svc.date()}
}

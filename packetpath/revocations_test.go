package packetpath_test

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// collector is a controller that leaves its requests to the test.
type collector chan *packetpath.NetworkRequest

func (c collector) Asked(q *packetpath.NetworkRequest)    { c <- q }
func (collector) Serve(context.Context, *packetpath.Root) {}

// TestReserveCredentials: services wait for the revocations that follow a request, but only for a moment.
func TestReserveCredentials(t *testing.T) {
	requests := make(collector, 1)
	inConnectedCluster(t, 1, nil, func(r *packetpath.Root) { r.SetController(requests) }, func(l *lab) {
		c := l.client(1, "192.0.2.7:40000").attach()
		c.askNetwork(vl2.MakeNetworkID(l.Self.Address, 1))
		l.root.ReserveCredentials(<-requests)
		out := l.root.NewMessenger()
		serviceSends := func() bool {
			return out.ToDevice(&c.ID.Identity, packetpath.ReturnPath{}, vl1.VerbNetworkCredentials, []byte{0})
		}
		if serviceSends() {
			t.Error("services do not wait")
		}
		time.Sleep(400 * time.Millisecond)
		if !serviceSends() {
			t.Error("services wait although no revocation has come")
		}
	})
}

// TestRequestAtAnotherMember: a device that has just started asks through another root, which passes the request to a member that has
// no path to it, or one to a port of its former process. The device must get its configuration and the revocations.
func TestRequestAtAnotherMember(t *testing.T) {
	t.Run("no path", func(t *testing.T) { requestAtAnotherMember(t, false) })
	t.Run("old path", func(t *testing.T) { requestAtAnotherMember(t, true) })
}

func requestAtAnotherMember(t *testing.T, wasThere bool) {
	t.Helper()
	requests := make(collector, 1)
	inConnectedCluster(t, 2, nil, func(r *packetpath.Root) { r.SetController(requests) }, func(l *lab) {
		if wasThere {
			l.clientAt(0, 1, "192.0.2.7:30000").attach()
			time.Sleep(10 * time.Second)
		}
		device := l.clientAt(1, 1, "192.0.2.7:40000").attach()
		time.Sleep(time.Second)

		otherRoot := l.clientAt(0, 1, "198.51.100.1:9993")
		request := &vl1.NetworkConfigRequest{Network: uint64(vl2.MakeNetworkID(l.Self.Address, 1)), Rest: []byte{0, 0}}
		relayed := vl1.AppendNetworkConfigRequest(otherRoot.Packet(vl1.VerbNetworkConfigRequest), request)
		relayed.SetHops(1)
		otherRoot.send(relayed)

		asked, out := <-requests, l.nodes[0].Root.NewMessenger()
		config := make([]byte, 1000)
		_, _ = rand.Read(config) // so that it does not shrink
		out.Answer(asked, config)
		out.PushRevocations(l.Self.Address, device.ID.Address, asked, []byte{0})
		out.Flush()
		for _, want := range []vl1.Verb{vl1.VerbOK, vl1.VerbNetworkCredentials} {
			if p := device.next(); p == nil || p.Verb() != want {
				t.Fatalf("the device got %x, want %v", p, want)
			}
		}
	})
}

package client_test

import (
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
)

// relay notes when a client opens and closes its tunnel, in seconds after its start.
type relay struct {
	env            *client.Env
	opened, closed int64
	carried        int
}

func (r *relay) Open(*client.Client) { r.opened = (r.env.Now - start) / 1000 }

func (r *relay) Close(*client.Client)                        { r.closed = (r.env.Now - start) / 1000 }
func (r *relay) Send(*client.Client, netip.AddrPort, []byte) { r.carried++ }

// A client without any answer sends a HELLO every 5 s. After 100 s, it gets a datagram over UDP.
func TestTunnel(t *testing.T) {
	const never = -1
	root := netip.MustParseAddrPort("45.0.0.1:9993")
	for name, c := range map[string]struct {
		mode           client.TCPMode
		wakesAt        int64 // from a sleep that has begun after 20 s
		opened, closed int64
		sendsUDP       bool
	}{
		"no relay":                  {mode: client.NoTCP, opened: never, closed: never, sendsUDP: true},
		"after a minute":            {mode: client.TCPFallback, opened: 65, closed: 100, sendsUDP: true},
		"a sleep begins the minute": {mode: client.TCPFallback, wakesAt: 50, opened: never, closed: never, sendsUDP: true},
		"forced":                    {mode: client.OnlyTCP, opened: 0, closed: never},
	} {
		ids, err := client.Synthetics(rand.NewPCG(1, 1), 2)
		if err != nil {
			t.Fatal(err)
		}
		family, _ := client.FamilyByName("1.14")
		planet := &vl1.World{Roots: []vl1.Root{{Identity: ids[0].Identity, Endpoints: []netip.AddrPort{root}}}}
		device, err := client.New(client.Options{Family: family, Identity: ids[1], Planet: planet, Sockets: [2]int{2, 0}, TCP: c.mode})
		if err != nil {
			t.Fatal(err)
		}
		sendsUDP := false
		env := &client.Env{Send: func(*client.Client, client.Socket, netip.AddrPort, uint8, []byte) { sendsUDP = true }}
		r := &relay{env: env, opened: never, closed: never}
		env.Tunnels = r
		for second := range int64(101) {
			env.Now = start + 1000*second
			if isAsleep := second > 20 && second < c.wakesAt; !isAsleep {
				device.Tick(env)
			}
			if r.opened == second {
				device.TunnelOpened()
			}
		}
		device.Receive(env, 0, root, make([]byte, vl1.MinDatagram))
		if r.opened != c.opened || r.closed != c.closed || sendsUDP != c.sendsUDP || (r.carried > 0) != (c.opened != never) {
			t.Errorf("%s: opened after %d s, closed after %d s, carried %d, sent UDP: %v", name, r.opened, r.closed, r.carried, sendsUDP)
		}
	}
}

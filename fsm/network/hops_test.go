package network

import (
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const hopsNetwork vl2.NetworkID = 0x8056c2e21c000001

func hopsWriter(t *testing.T, level uint16, routes ...GatewayRoute) *Writer {
	t.Helper()
	w := NewWriter(nil)
	w.SetLevel(level)
	err := w.Network(1, 1, &Change{Op: NetworkCreate, Set: NetworkAssign | NetworkRoutes | NetworkPools | NetworkGatewayRoutes, To: Network{
		ID: hopsNetwork, AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.20.0.0/27")}}, GatewayRoutes: routes,
		Pools: []Pool{{netip.MustParseAddr("10.20.0.1"), netip.MustParseAddr("10.20.0.30")}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func routeToLAN(number int) GatewayRoute {
	return GatewayRoute{Target: netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 168, byte(number)}), 24), Through: []vl1.Address{1}}
}

func hopsNetworkOf(w *Writer) *Network {
	n, _ := w.Set().Network(hopsNetwork)
	return n.Network
}

func TestHopsComeWithTheFeatureLevel(t *testing.T) {
	route := routeToLAN(7)
	w := hopsWriter(t, NextHopLevel-1, route)
	old := w.Set()
	if hops := hopsNetworkOf(w).Hops; hops != nil {
		t.Fatalf("older members would not have %v", hops)
	}
	want := old.WithHopsFor(hopsNetworkOf(w), nil).NextHop(route.Target)
	w.ReserveHops(2, 2)
	if got := hopsNetworkOf(w).NextHop(route.Target); !got.IsValid() || got != want {
		t.Errorf("after the upgrade, the hop is %s, want %s", got, want)
	}
	if err := w.Restore(3, 3, old, false); err != nil || hopsNetworkOf(w).NextHop(route.Target) != want {
		t.Errorf("after the restore of an older backup, the hops are %v (%v)", hopsNetworkOf(w).Hops, err)
	}
}

func TestDeviceWantsTheAddressOfAHop(t *testing.T) {
	route := routeToLAN(7)
	for now, isRefused := range map[int64]bool{2: false, 2 + hopYieldsFor: true} {
		w := hopsWriter(t, NextHopLevel, route)
		hop := hopsNetworkOf(w).NextHop(route.Target)
		d := Device{Network: hopsNetwork, Address: 5, Addresses: []netip.Addr{hop}}
		err := w.Devices(2, now, DeviceChanges{{Set: DeviceAddresses, To: d}})
		after := hopsNetworkOf(w).NextHop(route.Target)
		if errors.Is(err, ErrInvalid) != isRefused || !after.IsValid() || (after == hop) != isRefused {
			t.Errorf("at %d ms: %v; the hop went from %s to %s", now, err, hop, after)
		}
	}
}

// TestNoDeviceHasAHop changes routes and devices in a small subnet, and restores earlier states.
func TestNoDeviceHasAHop(t *testing.T) {
	for seed := range uint64(100) {
		rnd, w := rand.New(rand.NewPCG(seed, 72)), hopsWriter(t, NextHopLevel)
		earlier := w.Set()
		for index := uint64(2); index < 80; index++ {
			now, before := int64(index)*20_000, hopsNetworkOf(w)
			d := Device{Network: hopsNetwork, Address: vl1.Address(1 + rnd.IntN(30)), Authorized: true}
			switch rnd.IntN(8) {
			case 0, 1:
				to := Network{ID: hopsNetwork, GatewayRoutes: []GatewayRoute{routeToLAN(rnd.IntN(3)), routeToLAN(3 + rnd.IntN(9))}}
				if err := w.Network(index, now, &Change{Set: NetworkGatewayRoutes, To: to}); err != nil {
					t.Fatal(err)
				}
				for _, r := range before.GatewayRoutes {
					n := hopsNetworkOf(w)
					if hop := before.NextHop(r.Target); hop.IsValid() && n.HasGatewayRoute(r.Target) && n.NextHop(r.Target) != hop {
						t.Fatalf("seed %d: the hop of %s has moved", seed, r.Target)
					}
				}
			case 2:
				d.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{10, 20, 0, byte(1 + rnd.IntN(30))})}
				_ = w.Devices(index, now, DeviceChanges{{Set: DeviceAddresses, To: d}}) // the address may be taken
			case 3:
				from := earlier
				earlier = w.Set()
				if err := w.Restore(index, now, from, true); err != nil {
					t.Fatal(err)
				}
			default:
				if err := w.Devices(index, now, DeviceChanges{{Set: DeviceAuthorized, To: d}}); err != nil {
					t.Fatal(err)
				}
			}
			checkHopsAreUnique(t, w)
		}
	}
}

func checkHopsAreUnique(t *testing.T, w *Writer) {
	t.Helper()
	var taken []netip.Addr
	for d := range w.Set().Devices(hopsNetwork) {
		taken = append(taken, d.Addresses...)
	}
	for _, h := range hopsNetworkOf(w).Hops {
		if holder, held := w.Set().Holder(hopsNetwork, h.Address); !held || holder != cluster || slices.Contains(taken, h.Address) {
			t.Fatalf("%s is not reserved for %s alone", h.Address, h.Purpose())
		}
		taken = append(taken, h.Address)
	}
}

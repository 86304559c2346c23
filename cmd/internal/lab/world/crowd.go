package world

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	labnet "github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/replay/scenario"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A crowd is many devices that only do what idle clients do, unless they are a mesh. This file has what a trial and a run at scale share.

const (
	devicesOfANetwork = 250
	devicesOfAMesh    = 50_000 // as in ZeroTier's test
	// arrivalsEachSecond is the rate at which the crowd starts.
	arrivalsEachSecond = 10_000
)

// planCrowd writes the crowd of a scenario to both logs, and calls add for each device. Half of the routers keep ports, and half take
// random ones and forget them after 30 s. The devices of a network are chosen at random.
func (f *twoRoots) planCrowd(s *scenario.Scenario, add func(number int, o homes.HomeOptions)) {
	ids, agreed := f.crowdIdentities(s.Crowd)
	for _, w := range f.clusters() {
		w.preload(ids)
	}
	networks := make([][]uint64, len(ids))
	share, size := networksOfCrowd(s)
	inNetworks := rand.New(rand.NewPCG(s.Seed, 11)).Perm(len(ids))[:int(float64(len(ids))*share)]
	for i, numbers := range slices.Collect(slices.Chunk(inNetworks, size)) {
		var some []*vl1.SecretIdentity
		for _, number := range numbers {
			some, networks[number] = append(some, ids[number]), []uint64{uint64(f.network(1 + i))}
		}
		f.createNetwork(1 + i)
		f.admit(1+i, some)
	}
	for number, id := range ids {
		joins := networks[number] != nil
		add(number, homes.HomeOptions{
			Client: client.Options{
				Identity: id, Sockets: [2]int{2, 0}, Agreed: agreed, Networks: networks[number], Private: joins, Subscribes: joins,
			},
			Router: f.homes.Linux([]labnet.NAT{labnet.Ordinary, labnet.Forgetful}[number%2]),
		})
	}
}

// networksOfCrowd returns the share of the crowd that is in networks, and the size of these.
func networksOfCrowd(s *scenario.Scenario) (share float64, size int) {
	if s.Mesh != 0 {
		return 1, devicesOfAMesh
	}
	return s.InNetworks, devicesOfANetwork
}

// crowdIdentities returns identities that differ only in their addresses. So the clients need no key agreement, and the members cannot
// tell.
func (f *twoRoots) crowdIdentities(n int) (ids []*vl1.SecretIdentity, agreed []client.AgreedKey) {
	shared, err := client.Synthetic(rand.NewPCG(f.seed, 10))
	if err != nil {
		f.Fatal(err)
	}
	for _, root := range f.planet.Roots {
		key, err := shared.Agree(&root.Identity.Key)
		if err != nil {
			f.Fatal(err)
		}
		agreed = append(agreed, client.AgreedKey{Peer: root.Identity.Address, Key: key})
	}
	const odd, lowerHalf = 0x9e3779b97f, 1<<39 - 1 // an odd factor gives each number another address
	for number := range uint64(n) {
		id := *shared
		id.Address = vl1.Address((number + 1) * odd & lowerHalf)
		ids = append(ids, &id)
	}
	return ids, agreed
}

func (f *twoRoots) network(index int) vl2.NetworkID {
	return vl2.MakeNetworkID(f.root().Address, uint32(index+1))
}

// change is a change by an operator of Alice.
func (f *twoRoots) change(ctx context.Context, c fsm.Command) error {
	_, err := f.leader().Cluster.Log.Change(guard.By(ctx, guard.Command), "change networks", c)
	return err
}

func (f *twoRoots) mustChange(c fsm.Command) {
	if err := f.change(f.Context(), c); err != nil {
		f.Fatal(err)
	}
}

// createNetwork creates a private network. Only the first has a DNS.
func (f *twoRoots) createNetwork(index int) {
	create := network.Change{
		Op: network.NetworkCreate, Set: network.NetworkAssign | network.NetworkRoutes | network.NetworkPools | network.NetworkRules,
		To: network.Network{
			ID: f.network(index), AssignV4: true, Routes: []vl2.Route{{Target: trialSubnet}},
			Pools: []network.Pool{{First: netip.MustParseAddr("10.99.1.1"), Last: netip.MustParseAddr("10.99.255.254")}},
			Rules: vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionAccept}}),
		},
	}
	if index == 0 {
		create.Set |= network.NetworkServices | network.NetworkDNS
		create.To.Services = []network.Service{{Name: "dns", Addresses: []netip.Addr{trialDNS}, Names: true}}
		create.To.DNSDomain = trialDomain
	}
	f.mustChange(&fsm.Network{Change: create})
}

// admit authorizes devices in a network.
func (f *twoRoots) admit(index int, ids []*vl1.SecretIdentity) {
	var changes network.DeviceChanges
	for _, id := range ids {
		to := network.Device{Network: f.network(index), Address: id.Address, Authorized: true}
		changes = append(changes, network.DeviceChange{Set: network.DeviceAuthorized, To: to})
	}
	for part := range slices.Chunk(changes, network.MaxDeviceChanges) {
		f.mustChange(fsm.Devices{DeviceChanges: part})
	}
}

// The shortest times within which a crowd starts. The timers of its clients stay as far apart as their starts were.
const (
	oneClientTick = 5 * time.Second
	// allClientTimers spreads the requests for configurations and the regular HELLOs, too.
	allClientTimers = 4 * time.Minute
)

// startGradually returns at once, with the time within which all clients start.
func (f *twoRoots) startGradually(all []*homes.Home, shortest time.Duration) (ramp time.Duration) {
	ramp = max(shortest, time.Duration(len(all))*time.Second/arrivalsEachSecond)
	random := rand.New(rand.NewPCG(f.seed, 9))
	for _, h := range all {
		if err := h.Start(time.Duration(random.Int64N(int64(ramp)))); err != nil {
			f.Fatal(err)
		}
	}
	return ramp
}

package comparelab

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"path/filepath"
	"strconv"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// root is a root with its controller. Devices are changed as its operator would do it.
type root interface {
	// found prepares the root, which then knows the identities of the crowd, and starts it.
	found(endpoints []netip.AddrPort)
	// start starts it again, after the process of its node has ended.
	start()
	// node has the API of ZeroTier's controller, which rootd has too.
	node() *zerotier.Node
	planet() []byte
	relay() netip.Addr

	admit(network vl2.NetworkID, devices []entry)
	block(devices []vl1.Address)
	forget(devices []vl1.Address)
	// restrict gives the first network rules that allow only pings and so many TCP ports.
	restrict(ports int)

	// running returns how many devices the root has heard from.
	running() int
	alarms() []string
}

// entry is a device in a network.
type entry struct {
	address vl1.Address
	ip      netip.Addr
}

type object = map[string]any

const (
	rootdKind    = "rootd"
	zeroTierKind = "zerotier"

	clientPort = 9993
	relayPort  = 443
)

// startRoot starts the root, and creates the first network.
func (w *world) startRoot() {
	w.root = &rootd{world: w}
	if w.inside == zeroTierKind {
		w.root = &zeroTierRoot{world: w}
	}
	crowd, err := client.Synthetics(rand.NewPCG(crowdSeed, 0), w.crowd)
	w.must(err)
	for _, id := range crowd {
		w.crowdIDs = append(w.crowdIDs, id.Identity)
	}
	server := w.servers[0]
	address := server.IPv4()
	if w.secondAddress {
		address, err = server.AddIPv4(w.ctx)
		w.must(err)
	}
	w.root.found([]netip.AddrPort{netip.AddrPortFrom(address, clientPort), netip.AddrPortFrom(server.IPv6(), clientPort)})
	var status zerotier.Status
	w.retry(func() error { return w.root.node().Call(w.ctx, http.MethodGet, "/status", "", &status) })
	id, err := strconv.ParseUint(status.Address+"000001", 16, 64)
	w.must(err)
	w.network = vl2.NetworkID(id)
	w.createNetwork(0)
}

// createNetwork creates the network with an index, and returns its ID.
func (w *world) createNetwork(index int) vl2.NetworkID {
	id := w.network + vl2.NetworkID(index)
	routes := []object{{"target": subnet(index)}}
	settings := object{"name": fmt.Sprint("lab", index), "private": true, "enableBroadcast": true, "routes": routes}
	w.retry(func() error { return w.post("/controller/network/"+id.String(), settings) })
	return id
}

// changeNetwork changes settings of the first network.
func (w *world) changeNetwork(settings object) {
	w.must(w.post("/controller/network/"+w.network.String(), settings))
}

func (w *world) post(path string, settings object) error {
	body, err := json.Marshal(settings)
	if err != nil {
		return err
	}
	return w.root.node().Call(w.ctx, http.MethodPost, path, string(body), nil)
}

// admit authorizes devices in the network with an index.
func (w *world) admit(network int, devices []*device) {
	entries := make([]entry, len(devices))
	for i, d := range devices {
		entries[i] = entry{d.id.Address, hostIn(network, d.host)}
	}
	w.root.admit(w.network+vl2.NetworkID(network), entries)
}

const (
	crowdSeed = 1
	// crowdSource is local on the server, so that the packets of a crowd do not pass through the lab's own process. It is small,
	// because zerotier-one checks even a cached identity at its first HELLO, unless it has just checked one from the same range.
	crowdSource = "81.0.0.0/18"
	// firstCrowdHost lies behind the addresses of a sweep.
	firstCrowdHost = 2000
)

// crowdEntries returns the devices of the crowd.
func (w *world) crowdEntries() []entry {
	entries := make([]entry, len(w.crowdIDs))
	for i, id := range w.crowdIDs {
		entries[i] = entry{id.Address, hostIn(0, firstCrowdHost+i)}
	}
	return entries
}

// startCrowd starts the simulated devices, and waits until the root has heard from them. They ask for the first network once a minute.
func (w *world) startCrowd(isAdmitted bool) {
	wanted := w.crowd
	if !isAdmitted {
		const listedWaiting = 1000 // by rootd
		wanted = min(wanted, listedWaiting)
	}
	w.must(w.servers[0].IP(w.ctx, "route add local "+crowdSource+" dev wan"))
	ramp := min(time.Minute, time.Duration(w.crowd)*20*time.Millisecond)
	_, err := w.servers[0].Start(w.log("crowd"), filepath.Join(w.bin, "rootswarm"), w.swarmArgs(w.crowd, ramp,
		"-synthetic", "-seed", fmt.Sprint(crowdSeed), "-source", crowdSource, "-join", "-join-every", "1m")...)
	w.must(err)
	w.sleep(ramp)
	w.retry(func() error {
		if running := w.root.running(); running < wanted {
			w.sleep(3 * time.Second) // a list of thousands of devices is expensive
			return fmt.Errorf("set-up: only %d of %d simulated devices run", running, w.crowd)
		}
		return nil
	})
}

func (w *world) swarmArgs(clients int, ramp time.Duration, more ...string) []string {
	return append(more, "-planet", filepath.Join(w.root.node().Dir, "planet"), "-network", w.network.String(),
		"-clients", fmt.Sprint(clients), "-ramp", ramp.String(), "-frame-every", "0", "-poll", "10ms", "-quiet")
}

package comparelab

import (
	"slices"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// bulkJob is a command for all devices of a running crowd. The subjects are its bystanders.
type bulkJob struct {
	name, about string
	do          func(w *world, devices []vl1.Address)
	hasPolicy   bool // before it
	admits      bool // the crowd waits for it
	shutsOut    bool // it also takes [world.others] out of the network
	onlyRootd   bool
}

var bulkJobs = []bulkJob{
	{name: "import", about: "%d devices are imported", admits: true, do: func(w *world, _ []vl1.Address) {
		w.root.admit(w.network, w.crowdEntries())
	}},
	{name: "policy", about: "%d devices get a new policy", hasPolicy: true, do: setPolicy},
	{name: "block", about: "%d devices are blocked", shutsOut: true, do: func(w *world, all []vl1.Address) { w.root.block(all) }},
	{name: "forget", about: "%d devices are forgotten", shutsOut: true, do: func(w *world, all []vl1.Address) { w.root.forget(all) }},
	{name: "expiry", about: "the access of %d devices ends", shutsOut: true, onlyRootd: true, do: func(w *world, all []vl1.Address) {
		const after = 10 * time.Second
		w.root.(*rootd).expire(all, after)
		w.sleep(after)
	}},
}

var firstPolicy = bulkJob{do: setPolicy}

func setPolicy(w *world, _ []vl1.Address) { w.root.restrict(10) }

// bulkPeriod is how long the bystanders are watched after the command. Each of them asks for its configuration once in that time.
const bulkPeriod = time.Minute

// measure gives each bystander a direct ping and a relayed one.
func (job bulkJob) measure(w *world) {
	var devices []vl1.Address
	for _, id := range w.crowdIDs {
		devices = append(devices, id.Address)
	}
	devices = slices.Insert(devices, len(devices)/2, addressesOf(w.others)...)
	if !job.admits {
		w.root.admit(w.network, w.crowdEntries())
	}
	if job.hasPolicy {
		w.root.restrict(1)
	}
	w.startCrowd(!job.admits)
	direct := w.connectAll()
	relayed, leaving := make([]*pings, len(w.subjects)), make([]*pings, len(w.subjects))
	w.each(func(i int, d *device) {
		relayed[i] = d.connect(w.far)
		if job.shutsOut {
			leaving[i] = w.others[i].connect(w.partner)
		}
	})
	w.sleep(15 * time.Second) // new partners try all their paths

	began := time.Now()
	sentBefore, cpuBefore := make([]int, len(w.subjects)), make([]time.Duration, len(w.subjects))
	w.each(func(i int, d *device) { sentBefore[i], cpuBefore[i] = d.packetsSent(), d.cpu() })
	job.do(w, devices)
	done := time.Now()
	period := done.Sub(began) + bulkPeriod
	w.record(lostPings, func(i int, _ *device) float64 {
		return min(never, direct[i].lost(began, period)+relayed[i].lost(began, period))
	})
	w.record(packets, func(i int, d *device) float64 {
		directPings, _, _ := direct[i].between(began, time.Now())
		relayedPings, _, _ := relayed[i].between(began, time.Now())
		return float64(max(0, d.packetsSent()-sentBefore[i]-directPings-relayedPings))
	})
	revoked := 0
	if job.shutsOut {
		revoked = len(devices)
	}
	w.record(cpuTime(revoked), func(i int, d *device) float64 { return (d.cpu() - cpuBefore[i]).Seconds() })
	if job.shutsOut {
		w.record(shutOut, func(i int, _ *device) float64 { return leaving[i].secondsToSilence(done, bulkPeriod) })
	}
}

func addressesOf(devices []*device) (all []vl1.Address) {
	for _, d := range devices {
		all = append(all, d.id.Address)
	}
	return all
}

package controller

import (
	"cmp"
	"iter"
	"math"
	"sync"
	"sync/atomic"

	"github.com/google/btree"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

type deviceKey struct {
	network vl2.NetworkID
	device  vl1.Address
}

// deviceTable holds the devices that asked in the last minutes, by network and address. So a page of a list reads only its own devices.
// Any goroutine may use it.
type deviceTable struct {
	memory uint64 // of the member, in bytes; 0: unknown

	mu   sync.RWMutex              // guards tree
	tree *btree.BTreeG[tableEntry] // nil: empty

	signatures atomic.Int64 // in the certificates of all devices
}

type tableEntry struct {
	key  deviceKey
	seen *device
}

func isBefore(a, b tableEntry) bool {
	return a.key.network < b.key.network || (a.key.network == b.key.network && a.key.device < b.key.device)
}

// Each of the two limits keeps its part of the table at about a tenth of the memory.
const (
	memoryPerDevice    = 2 << 10
	memoryPerSignature = 1 << 10
	assumedMemory      = 4 << 30
)

// maxDevices limits the table. Further devices are answered but not remembered.
func (t *deviceTable) maxDevices() int { return int(cmp.Or(t.memory, assumedMemory) / memoryPerDevice) }

// maxAllSignatures limits the cached signatures. Further devices get new ones with each answer.
func (t *deviceTable) maxAllSignatures() int64 {
	return int64(cmp.Or(t.memory, assumedMemory) / memoryPerSignature)
}

// get returns a device, and adds it if it is not in the table.
func (t *deviceTable) get(k deviceKey) *device {
	const degree = 32
	if d := t.find(k); d != nil {
		return d
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tree == nil {
		t.tree = btree.NewG(degree, isBefore)
	}
	e, ok := t.tree.Get(tableEntry{key: k})
	if !ok {
		e = tableEntry{k, &device{}}
		if t.tree.Len() < t.maxDevices() {
			t.tree.ReplaceOrInsert(e)
		}
	}
	return e.seen
}

// find returns a device, or nil if it is not in the table.
func (t *deviceTable) find(k deviceKey) *device {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.tree == nil {
		return nil
	}
	e, _ := t.tree.Get(tableEntry{key: k})
	return e.seen
}

// read appends the entries from a key on, for as long as they fit into batch and are wanted. next is the entry that follows them.
func (t *deviceTable) read(batch []tableEntry, from deviceKey, isWanted func(deviceKey) bool) (_ []tableEntry, next tableEntry) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.tree == nil {
		return batch, next
	}
	t.tree.AscendGreaterOrEqual(tableEntry{key: from}, func(e tableEntry) bool {
		if len(batch) == cap(batch) || !isWanted(e.key) {
			next = e
			return false
		}
		batch = append(batch, e)
		return true
	})
	return batch, next
}

const lastAddress vl1.Address = 1<<(8*vl1.AddressLen) - 1

// allNetworks stands for every network in [deviceTable.between].
const allNetworks vl2.NetworkID = 0

// between yields the devices in a range of addresses, by network and address. It holds no lock while it yields, so requests do not wait
// for a long walk.
func (t *deviceTable) between(id vl2.NetworkID, first, last vl1.Address) iter.Seq2[deviceKey, *device] {
	isInNetwork := func(k deviceKey) bool { return id == allNetworks || k.network == id }
	isWanted := func(k deviceKey) bool { return isInNetwork(k) && k.device >= first && k.device <= last }
	return func(yield func(deviceKey, *device) bool) {
		var space [128]tableEntry
		for from := (deviceKey{id, first}); ; {
			batch, next := t.read(space[:0], from, isWanted)
			for _, e := range batch {
				if !yield(e.key, e.seen) {
					return
				}
			}
			switch {
			case next.seen == nil, !isInNetwork(next.key):
				return
			case next.key.device <= last:
				from = deviceKey{next.key.network, max(first, next.key.device)}
			case id != allNetworks, next.key.network == math.MaxUint64:
				return
			default:
				from = deviceKey{next.key.network + 1, first}
			}
		}
	}
}

// all yields all devices, like [deviceTable.between].
func (t *deviceTable) all() iter.Seq2[deviceKey, *device] {
	return t.between(allNetworks, 0, lastAddress)
}

// forgetAfter is how long, in ms, a silent device is remembered. After that, the clock is past its last issue time anyway.
const forgetAfter = 600_000

// expire forgets devices that have long been silent, and returns the number of authorized devices that are online.
func (t *deviceTable) expire(now int64) (online int) {
	signatures := 0
	for k, d := range t.all() {
		if d.in.Load() && now-d.asked.Load() < onlineFor {
			online++
		}
		if now-d.asked.Load() > 2*askEvery { // it moved to another member, or is offline
			d.certificates.Store(nil)
		}
		signatures += d.certificates.Load().size()
		// A time in the future is from a start with a wrong clock.
		age := now - max(d.asked.Load(), d.configured.Load(), d.nextCall.Load(), d.unknownSince.Load())
		if age > forgetAfter || age < -forgetAfter {
			t.mu.Lock()
			t.tree.Delete(tableEntry{key: k})
			t.mu.Unlock()
		}
	}
	t.signatures.Store(int64(signatures)) // correct the count: it included devices that did not fit into the table
	return online
}

package world

import (
	"encoding/binary"
	"flag"
	"fmt"
	"hash/crc32"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/replay/overlay"
)

// What makes a world repeat under make replay, besides the runtime of package overlay. See docs/internals/testing.md.

var (
	worldDir     = flag.String("world.dir", "/dev/shm", "directory in memory for the files of members")
	worldPackets = flag.Bool("world.packets", false, "in a replay, print a line for each packet")
)

// replayOnly has what only the build of a replay can change in the members. Otherwise its functions are nil.
var replayOnly struct {
	scalePace func(share float64)
}

func isReplay() bool { return os.Getenv(overlay.SeedVariable) != "" }

// replayOrParallel seeds the keys and nonces of a replay, which has the process to itself. Other worlds run in parallel.
func replayOrParallel(t *testing.T) {
	t.Helper()
	if !isReplay() {
		t.Parallel()
		return
	}
	seed, err := strconv.ParseUint(os.Getenv(overlay.SeedVariable), 10, 64)
	if err != nil {
		t.Fatalf("%s is not a number: %v", overlay.SeedVariable, err)
	}
	cryptotest.SetGlobalRandom(t, seed)
}

// digest sums up a run: each datagram and TCP segment with its time and its ends, and the state of each member that ends. Raft sends the
// log entries in these segments. The methods of a nil digest do nothing.
type digest struct {
	mu      sync.Mutex // guards the following
	sum     uint64
	packets int
	head    []byte // scratch space
}

func newDigest() *digest { return &digest{} }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// add mixes some bytes into the sum. Nobody forges a run, and SHA-256 would take longer than the packet itself.
func (d *digest) add(b []byte) {
	const odd = 0x9e3779b97f4a7c15
	d.sum = (d.sum ^ d.sum>>32 ^ uint64(crc32.Checksum(b, castagnoli))) * odd
}

func (d *digest) addPacket(from, to netip.AddrPort, payload []byte) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.packets++
	d.head = binary.BigEndian.AppendUint64(d.head[:0], uint64(time.Now().UnixNano()))
	d.head, _ = from.AppendBinary(d.head) // never fails
	d.head, _ = to.AppendBinary(d.head)
	d.head = binary.BigEndian.AppendUint32(d.head, uint32(len(payload)))
	d.add(d.head)
	d.add(payload)
	if *worldPackets {
		fmt.Printf("%s packet %d from %v to %v: %d bytes, CRC %08x\n",
			time.Now().Format(time.StampMicro), d.packets, from, to, len(payload), crc32.ChecksumIEEE(payload))
	}
}

func (d *digest) addState(l *incarnation) {
	if d == nil {
		return
	}
	state := l.Cluster.View().State()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.add(fmt.Appendln(nil, l.host.name, state.Index, state.Hash()))
}

// print writes the line that make replay ends with.
func (d *digest) print() {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Printf("digest %016x of %d packets\n", d.sum, d.packets)
}

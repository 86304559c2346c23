package recovery

import (
	"slices"
	"sync"

	"github.com/rootd/rootd/transport/vl1"
)

// historySize is the number of entries that a member remembers, of all its devices: 1.5 MiB at most.
const historySize = 1 << 16

// Entry is one reset of a device.
type Entry struct {
	Device vl1.Address
	Ms     int64
	Reason Reason
	// WasSent is not set if the device has answered none of the ECHOs before the reset.
	WasSent bool
}

// History has the last entries of a member, and counts all resets. The zero value is ready. Any goroutine may use it.
type History struct {
	mu      sync.Mutex // guards the rest
	entries []Entry
	oldest  int // once entries is full
	counts  [reasonCount]uint64
}

// Add adds an entry.
func (h *History) Add(e Entry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if e.WasSent {
		h.counts[e.Reason]++
	}
	if len(h.entries) < historySize {
		h.entries = append(h.entries, e)
		return
	}
	h.entries[h.oldest] = e
	h.oldest = (h.oldest + 1) % historySize
}

// Last returns up to n entries of a device, the latest first.
func (h *History) Last(device vl1.Address, n int) (entries []Entry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, part := range [2][]Entry{h.entries[:h.oldest], h.entries[h.oldest:]} {
		for _, e := range slices.Backward(part) {
			if e.Device == device && len(entries) < n {
				entries = append(entries, e)
			}
		}
	}
	return entries
}

// Counts returns the resets that were sent, by the name of their reason.
func (h *History) Counts() map[string]uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	counts := make(map[string]uint64, reasonCount)
	for r := range All.Each {
		counts[r.String()] = h.counts[r]
	}
	return counts
}

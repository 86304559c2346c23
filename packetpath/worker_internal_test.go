package packetpath

import (
	"testing"

	"github.com/rootd/rootd/transport/udp"
)

// narrowSender takes so many datagrams of a batch, and rejects the others.
type narrowSender int

func (s narrowSender) Write(batch []udp.Message) (int, error) { return min(int(s), len(batch)), nil }

func TestRejectedDatagramsAreNotSent(t *testing.T) {
	const datagrams, size = 4, 100
	for taken := range datagrams + 1 {
		b := newBench(t)
		b.w.out[0].sender = narrowSender(taken)
		for range datagrams {
			b.w.post(b.froms[0], make([]byte, size))
		}
		b.w.end()
		counters := b.w.root.Stats().Counters
		got := [...]int{int(counters[Sent]), int(counters[SentBytes]), int(counters[SendErrors])}
		if want := [...]int{taken, taken * size, datagrams - taken}; got != want {
			t.Errorf("sent, bytes and errors are %v; want %v", got, want)
		}
	}
}

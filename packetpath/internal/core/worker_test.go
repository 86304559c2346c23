package core

import (
	"testing"

	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/udp"
)

// narrowSender takes so many datagrams of a batch, and rejects the others.
type narrowSender int

func (s narrowSender) Write(batch []udp.Message) (int, error) { return min(int(s), len(batch)), nil }

func TestRejectedDatagramsAreNotSent(t *testing.T) {
	const datagrams, size = 4, 100
	for taken := range datagrams + 1 {
		w := NewShared(Options{}).NewWorker(0)
		w.out = []outbox{{sender: narrowSender(taken), batch: make([]udp.Message, outboxSize)}}
		for range datagrams {
			w.Post(session.Origin{}, make([]byte, size))
		}
		w.End()
		got := [...]int{int(w.Total(stats.Sent)), int(w.Total(stats.SentBytes)), int(w.Total(stats.SendErrors))}
		if want := [...]int{taken, taken * size, datagrams - taken}; got != want {
			t.Errorf("sent, bytes and errors are %v; want %v", got, want)
		}
	}
}

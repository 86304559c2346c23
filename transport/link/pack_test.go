package link_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/transport/link"
)

func TestShortPacketsShareADatagram(t *testing.T) {
	for _, c := range []struct {
		name      string
		packs     bool
		sizes     []int
		datagrams int
	}{
		{"below the feature level", false, []int{100, 100, 100}, 3},
		{"a certificate, an ARP request and a push", true, []int{450, 80, 60}, 1},
		{"they just fit the smallest packet", true, []int{600, 583}, 1},
		{"one byte more", true, []int{600, 584}, 2},
		{"no packet overtakes a long one", true, []int{100, 1400, 100, 100}, 3},
		{"nor one in pieces", true, []int{100, 2000, 100}, 4},
	} {
		w := newWired(t, 8)
		w.packs = c.packs
		s := w.a.NewSender()
		for _, size := range c.sizes {
			if err := s.Send(2, 7, make([]byte, size)); err != nil {
				t.Fatal(err)
			}
		}
		s.Flush()
		if w.out.n != c.datagrams {
			t.Errorf("%s: %d datagrams, want %d", c.name, w.out.n, c.datagrams)
		}
	}
}

// Packets arrive whole and in their order, and so do notifications.
func TestPackedAgainstModel(t *testing.T) {
	type message struct {
		Label uint64 // the peer or the kind
		Bytes []byte
	}
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 1))
		w := newWired(t, 1024)
		w.packs = true
		var sent, got [2][]message
		w.check = func(in link.Inbound) { got[0] = append(got[0], message{in.Peer, slices.Clone(in.Payload)}) }
		w.hear = func(kind byte, body []byte) { got[1] = append(got[1], message{uint64(kind), slices.Clone(body)}) }

		s, longest := w.a.NewSender(), []int{1, 20, 700, link.MaxBody}[seed%4]
		for range 300 {
			m := message{uint64(random.IntN(256)), make([]byte, random.IntN(longest+1))}
			for i := range m.Bytes {
				m.Bytes[i] = byte(random.Uint32())
			}
			var err error
			which := random.IntN(2)
			if which == 0 {
				err = s.Send(2, m.Label, m.Bytes)
			} else {
				err = s.Notify(2, byte(m.Label), m.Bytes)
			}
			if err != nil {
				t.Fatal(err)
			}
			sent[which] = append(sent[which], m)
			if random.IntN(100) == 0 {
				s.Flush()
			}
		}
		s.Flush()
		w.deliver()
		isSame := func(a, b message) bool { return a.Label == b.Label && slices.Equal(a.Bytes, b.Bytes) }
		if !slices.EqualFunc(sent[0], got[0], isSame) || !slices.EqualFunc(sent[1], got[1], isSame) {
			t.Fatalf("seed %d (-sent +got):\n%s", seed, cmp.Diff(sent, got))
		}
	}
}

package bundle

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
)

type message struct {
	Kind byte
	Body string
}

// members unpacks what is sent.
type members struct {
	got     map[uint16][]message
	bundles int
	longest int
}

func (m *members) SendBundle(member uint16, bundle []byte) {
	m.bundles++
	m.longest = max(m.longest, len(bundle))
	for kind, body := range Messages(bundle) {
		m.got[member] = append(m.got[member], message{kind, string(body)})
	}
}

func TestEachMemberGetsItsMessagesInOrder(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		to, want := &members{got: map[uint16][]message{}}, map[uint16][]message{}
		count := 1 + random.IntN(2*openAtOnce)
		var p Packer
		for i := range 500 {
			member, body := uint16(1+random.IntN(count)), bytes.Repeat([]byte{byte(i)}, random.IntN(MaxBody+1))
			p.Add(to, member, byte(i), body)
			want[member] = append(want[member], message{byte(i), string(body)})
			if random.IntN(100) == 0 {
				p.Flush(to)
			}
		}
		p.Flush(to)
		if !cmp.Equal(want, to.got) || to.longest > maxLen {
			t.Fatalf("seed %d: the longest bundle has %d bytes; messages (-want +got):\n%s", seed, to.longest, cmp.Diff(want, to.got))
		}
	}
}

func TestShortMessagesShareADatagram(t *testing.T) {
	to := &members{got: map[uint16][]message{}}
	var p Packer
	for i := range 5 * 125 {
		p.Add(to, uint16(1+i%5), 13, make([]byte, 6))
	}
	p.Flush(to)
	if to.bundles != 5 {
		t.Errorf("%d bundles for five members", to.bundles)
	}
}

func FuzzMessages(f *testing.F) {
	f.Add([]byte{13, 2, 7, 7, 9, 0})
	f.Add([]byte{13, 200, 1})
	f.Fuzz(func(t *testing.T, bundle []byte) {
		var again []byte
		for kind, body := range Messages(bundle) {
			again = append(append(again, kind, byte(len(body))), body...)
		}
		if !bytes.HasPrefix(bundle, again) {
			t.Errorf("%x yields %x", bundle, again)
		}
	})
}

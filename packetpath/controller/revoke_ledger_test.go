package controller

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

// listener is a device that gets the packets of an outbox.
type listener struct {
	*ledger
	box    outbox
	nowMS  int64
	number uint32
	isOff  bool

	got     map[vl1.Address][]int64 // when each revocation has arrived since the last restart
	largest int                     // packet
}

func newListener(list *revocations) *listener {
	return &listener{ledger: list.openLedger(0xdddddddddd), nowMS: someTimeMS, got: map[vl1.Address][]int64{}}
}

// listen lets time pass, as [follower.revoke] does.
func (d *listener) listen(ms int64) {
	d.box.serve(d.ledger)
	for end := d.nowMS + ms; d.nowMS < end; d.nowMS += followEvery.Milliseconds() {
		if d.box.dueIn(d.nowMS) > 0 {
			continue
		}
		packet := d.box.nextPacket()
		if len(packet) == 0 {
			continue
		}
		if d.box.isSilent() {
			packet = nil
		}
		d.number++
		d.box.sent(d.number, packet, d.nowMS)
		if d.isOff {
			continue
		}
		for _, it := range packet {
			d.got[it.device] = append(d.got[it.device], d.nowMS-someTimeMS)
		}
		d.largest = max(d.largest, len(packet))
		d.box.takeReceipt(d.number)
	}
}

func (d *listener) restart() {
	clear(d.got)
	d.forgetAll()
}

func TestSingleRevocationIsSentThreeTimes(t *testing.T) {
	s := shutOut{}
	s.revokeRange(1, 1, someTimeMS, all(running))
	d := newListener(s[1])
	d.listen(60_000)
	if want := []int64{0, 1200, 3600}; !slices.Equal(d.got[1], want) {
		t.Errorf("sent after %v ms, want %v", d.got[1], want)
	}
}

func TestBulkWorkDoesNotFragmentASingleRevocation(t *testing.T) {
	const laptop = 1
	s := shutOut{}
	s.revokeRange(100, 1000, someTimeMS, all(running))
	d := newListener(s[1])
	d.listen(10_000)
	s.revokeRange(laptop, 1, d.nowMS, all(running))
	d.largest = 0
	d.listen(2 * revokeEvery)
	if len(d.got[laptop]) != 2 || d.largest > smallPacket {
		t.Errorf("sent after %v ms, with up to %d revocations in a packet; want twice, in one datagram", d.got[laptop], d.largest)
	}
}

func TestRestartedDeviceGetsAllRevocations(t *testing.T) {
	const laptop, guests = 1, 1000
	s := shutOut{}
	s.revokeRange(laptop, 1, someTimeMS-5000, all(running))
	s.revokeRange(100, guests, someTimeMS, all(running))
	d := newListener(s[1])
	d.listen(90_000)
	d.restart()
	d.listen(100)
	if d.got[laptop] == nil {
		t.Error("the first packet lacks the device that was blocked alone")
	}
	d.listen(90_000)
	if len(d.got) != guests+1 || d.largest > bulkRevocations {
		t.Errorf("%d revocations have arrived, up to %d in a packet", len(d.got), d.largest)
	}
}

// A device that runs, or that an operator has named, is revoked with the next packet. All others get through, too.
func TestLargeChangeDelaysNoUrgentRevocation(t *testing.T) {
	const wakes, during = 9000, 20_002
	s, isAwake := shutOut{}, false
	activityOf := func(r *revocation) activity {
		if r.device == wakes && isAwake {
			return running
		}
		return offline
	}
	s.revokeRange(1, 10_000, someTimeMS, activityOf)
	d := newListener(s[1])
	d.listen(50_000)
	isAwake = true
	s.revokeRange(during, 1, d.nowMS, activityOf)
	d.listen(1_400_000)
	for _, a := range []vl1.Address{wakes, during} {
		if at := d.got[a]; len(at) != allCopies || at[0] > 50_000+revokeEvery || at[2] > 55_000 {
			t.Errorf("device %s: sent after %v ms", a, at)
		}
	}
	if len(d.got) != 10_001 || d.largest > smallPacket {
		t.Errorf("%d revocations have arrived, up to %d in a packet", len(d.got), d.largest)
	}
}

func TestRoutineRequestRepeatsFewRevocations(t *testing.T) {
	const laptop, guests = 1, 90
	s := shutOut{}
	s.revokeRange(laptop, 1, someTimeMS-5000, all(running))
	s.revokeRange(100, guests, someTimeMS, all(running))
	d := newListener(s[1])
	d.listen(60_000)
	clear(d.got)
	const minutes = guests / smallPacket
	for range minutes {
		before := d.number
		d.forgetSome()
		d.listen(60_000)
		if d.number != before+1 {
			t.Fatalf("%d packets follow a request", d.number-before)
		}
	}
	if len(d.got) != guests+1 || len(d.got[laptop]) != minutes {
		t.Errorf("%d revocations were repeated, and the single one %d times", len(d.got), len(d.got[laptop]))
	}
}

// Whatever happens, a device that answers ends with every revocation, and with none that was withdrawn before.
func TestLedgerAgainstModel(t *testing.T) {
	for seed := range uint64(100) {
		random, s := rand.New(rand.NewPCG(seed, 0)), shutOut{}
		activityOf := func(r *revocation) activity { return offline + activity(r.device%2) }
		s.revokeRange(1, 1, someTimeMS, activityOf)
		d, out := newListener(s[1]), map[vl1.Address]bool{1: true}
		for range 30 {
			first := vl1.Address(1 + random.IntN(300))
			switch random.IntN(5) {
			case 0:
				count := vl1.Address(1 + random.IntN(1+random.IntN(100)))
				s.revokeRange(first, count, d.nowMS, activityOf)
				for a := range count {
					out[first+a] = true
					delete(d.got, first+a) // the threshold is new
				}
			case 1:
				for a := range vl1.Address(50) {
					s.withdraw(1, first+a)
					delete(out, first+a)
					delete(d.got, first+a)
				}
				s[1].freeSlots()
				s[1].review(d.nowMS, activityOf)
			case 2:
				d.restart()
			case 3:
				d.isOff = !d.isOff
			case 4:
				d.forgetSome()
			}
			d.listen(random.Int64N(10_000))
		}
		d.isOff = false
		d.listen(200_000)
		for a := range out {
			if d.got[a] == nil {
				t.Fatalf("seed %d: the revocation of %s has not arrived", seed, a)
			}
		}
		if len(d.got) != len(out) || len(d.box.nextPacket()) > 0 {
			t.Fatalf("seed %d: %d revocations have arrived, want %d; more are due: %d", seed, len(d.got), len(out), len(d.box.nextPacket()))
		}
	}
}

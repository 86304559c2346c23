package recovery

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// The first three copies of each message or its receipt may be lost.
func TestOutboxLosesNoSign(t *testing.T) {
	for seed := range uint64(50) {
		random, o := rand.New(rand.NewPCG(seed, 0)), NewOutbox()
		missing, copies := map[addressedSign]bool{}, map[string]int{}
		for now := int64(start); now < start+1_000 || !o.IsIdle(); now += 100 {
			for i := random.IntN(600); i > 0 && now < start+1_000; i-- {
				sign := Sign{vl1.Address(random.Uint32()), Reason(random.IntN(int(reasonCount))), random.IntN(2) == 0, random.IntN(2) == 0}
				to := table.MemberID(1 + random.IntN(3))
				o.Add(to, sign)
				missing[addressedSign{to, sign}] = true
			}
			for _, m := range o.Due(now) {
				copies[string(m.Body)]++
				isLost := func() bool { return copies[string(m.Body)] <= 3 && random.IntN(2) == 0 }
				if copies[string(m.Body)] > 4 || len(m.Body) > 1_100 {
					t.Fatalf("seed %d: copy %d of a message has %d bytes", seed, copies[string(m.Body)], len(m.Body))
				}
				if isLost() {
					continue
				}
				for s := range Signs(m.Body) {
					delete(missing, addressedSign{m.To, s})
				}
				if !isLost() {
					o.Confirm(m.To, Receipt(m.Body))
				}
			}
		}
		if len(missing) > 0 {
			t.Errorf("seed %d: %d signs have not arrived", seed, len(missing))
		}
	}
}

func TestOutboxGivesUpOnADeadMember(t *testing.T) {
	o := NewOutbox()
	o.Add(2, Sign{Device: 7, Reason: PeerSilent})
	copies := 0
	for now := int64(start); !o.IsIdle(); now += 100 {
		for _, m := range o.Due(now) {
			copies++
			o.Confirm(3, Receipt(m.Body)) // of another member, so it does not count
		}
	}
	if copies != messageTries {
		t.Errorf("the message was sent %d times, want %d", copies, messageTries)
	}
}

func FuzzSigns(f *testing.F) {
	f.Add(Sign{Device: 7, Reason: PathBroken, IsIPv6: true}.appendTo(make([]byte, idLen)))
	f.Add([]byte{0, 0, 0, 1, 1, 2, 3, 4, 5, 0x7f, 9})
	f.Fuzz(func(t *testing.T, body []byte) {
		signs, again := slices.Collect(Signs(body)), make([]byte, idLen)
		for _, s := range signs {
			_ = s.Reason.Rule() // it panics for an unknown reason
			again = s.appendTo(again)
		}
		if !slices.Equal(signs, slices.Collect(Signs(again))) || (Receipt(body) != nil) != (len(body) == len(again)) {
			t.Errorf("%x gives %v, and the receipt %x", body, signs, Receipt(body))
		}
	})
}

// A member of another version may have reasons that this one lacks.
func TestAnUnknownReasonIsStillAReset(t *testing.T) {
	got := decodeSign(append(vl1.Address(7).Append(nil), 16))
	if want := (Sign{Device: 7, Reason: HubChanged, IsPassedOn: true}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

package packetpath_test

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
)

func TestOnlyAPairThatKeepsRelayingIsIntroducedByBothMembers(t *testing.T) {
	inCluster(t, 2, nil, func(l *lab) {
		a, b := l.pair(forms["v4"])
		a.raw(frame(a, b, 0))
		time.Sleep(time.Second)
		b.raw(frame(b, a, 0))
		want := []netip.AddrPort{a.addr}
		if _, introduced := b.reports(); !slices.Equal(introduced, want) {
			t.Errorf("after a packet and its answer, the receiver is introduced to %v, want %v once", introduced, a.addr)
		}

		time.Sleep(time.Second)
		b.raw(frame(b, a, 0))
		if _, introduced := b.reports(); !slices.Equal(introduced, want) {
			t.Errorf("after seconds without a direct path, it is introduced to %v, want %v again", introduced, a.addr)
		}
	})
}

// patientLink counts the messages that may wait for a packet to the same member.
type patientLink struct {
	packetpath.LinkSender
	patient *atomic.Int32
}

func (l patientLink) NotifySoon(member uint16, kind byte, body []byte) error {
	l.patient.Add(1)
	return l.Notify(member, kind, body)
}

// The receiver usually answers within a moment, and its packet goes to the same member.
func TestOnlyTheAnswerToAnIntroductionMayWaitForAPacket(t *testing.T) {
	var patient atomic.Int32
	withPatientLink := func(o *packetpath.Options) {
		plain := o.Link
		o.Link = func() packetpath.LinkSender { return patientLink{plain(), &patient} }
	}
	inCluster(t, 2, withPatientLink, func(l *lab) {
		a, b := l.pair(forms["v4"])
		a.raw(frame(a, b, 0))
		if _, introduced := a.reports(); !slices.Equal(introduced, []netip.AddrPort{b.addr}) || patient.Load() != 1 {
			t.Errorf("the sender is introduced to %v, and %d messages could wait; want %v and 1", introduced, patient.Load(), b.addr)
		}
	})
}

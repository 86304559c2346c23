package controller

import (
	"testing"

	"github.com/rootd/rootd/packetpath/internal/why"
)

func TestArrivalOfAPair(t *testing.T) {
	const (
		configured = why.Alive | why.Joined | why.Configured
		addressed  = configured | why.HasAddress
		sends      = addressed | why.SendsToPeer
		hears      = addressed | why.HearsPeer
	)
	for _, c := range []struct {
		name      string
		own, peer why.Report
		want      ArrivalStage
	}{
		{"frames both ways", why.Report{Seen: sends | hears}, why.Report{Seen: sends | hears}, ArrivalReached},
		{"an app that answers only the root", why.Report{Seen: hears}, why.Report{Seen: sends}, ArrivalReached},
		{"its frames are lost", why.Report{Seen: sends | hears}, why.Report{Seen: sends}, ArrivalUnreached},
		{"those of the other are lost", why.Report{Seen: sends}, why.Report{Seen: sends | hears}, ArrivalUnreached},
		{"no frames", why.Report{Seen: addressed}, why.Report{Seen: addressed}, ArrivalUnreached},
		{"the other is silent", why.Report{Seen: configured}, why.Report{}, ArrivalUnreached},
		{"the other is too old", why.Report{Seen: configured}, why.Report{Seen: configured, Untestable: "old"}, ArrivalUnreached},
		{"it is silent", why.Report{Seen: why.Alive}, why.Report{Seen: configured}, ArrivalSilent},
		{"its server lacks changes", why.Report{Seen: sends | hears, Behind: true}, why.Report{Seen: sends | hears}, ArrivalSilent},
		{"its system lacks the address", why.Report{Seen: configured | why.HearsPeer}, why.Report{Seen: sends}, ArrivalAddressUnused},
		{"it is too old", why.Report{Seen: configured, Untestable: "old"}, why.Report{Seen: configured}, ArrivalUntested},
	} {
		got := pairArrival(&c.own, &c.peer, "the finding")
		if isWell := c.want == ArrivalReached || c.want == ArrivalUntested; got.Stage != c.want || (got.Finding == "") != isWell {
			t.Errorf("%s: got %+v, want %s", c.name, got, c.want)
		}
	}
}

func TestArrivalWithoutAnotherDevice(t *testing.T) {
	for want, s := range map[ArrivalStage]surroundings{
		ArrivalAlone: {}, ArrivalForbidden: {others: 2}, ArrivalOthersOffline: {others: 2, allowed: 1},
		ArrivalAnswers: {others: 2, mayHaveMore: true},
	} {
		if got := s.arrival(1, 2); got.Stage != want {
			t.Errorf("%+v: got %s, want %s", s, got.Stage, want)
		}
	}
}

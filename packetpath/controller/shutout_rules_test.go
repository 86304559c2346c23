package controller

import (
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestDropListTakesTheRoomThatIsLeft(t *testing.T) {
	for _, c := range []struct{ listed, others, wantDropped int }{
		{1, 1, 1},
		{1000, 5, 1000},
		{maxDropped, 1, maxDropped},
		{1000, 100, 923},
		{1, vl2.MaxRules - 1, 0},
		{1, vl2.MaxRules, 0},
	} {
		list := new(dropList)
		for a := range vl1.Address(c.listed) {
			list.devices = append(list.devices, a+1)
		}
		others := make([]vl2.Rule, c.others)
		for i := range others {
			others[i].Type = vl2.ActionAccept
		}
		rules, err := vl2.DecodeRules(list.before(vl2.AppendRules(nil, others)))
		if err != nil || len(rules) > vl2.MaxRules || list.isPartial.Load() != (c.wantDropped < c.listed) {
			t.Errorf("%+v: %d rules, partial: %t, %v", c, len(rules), list.isPartial.Load(), err)
		}
		for a := range vl1.Address(c.listed + 1) {
			isDropped := vl2.Evaluate(rules, &vl2.Frame{From: a + 1}, true).Action == vl2.ActionDrop
			if isDropped != (int(a) < c.wantDropped) {
				t.Fatalf("%+v: the frames of device %d are dropped: %t", c, a+1, isDropped)
			}
		}
	}
}

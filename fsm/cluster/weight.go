package cluster

import (
	"cmp"
	"context"
	"fmt"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

const weightPerPercent = fsm.UsualWeight / 100

var _ admin.Weights = (*Cluster)(nil)

// SetWeight implements [admin.Weights].
func (m *Membership) SetWeight(ctx context.Context, name string, percent int) (*admin.Member, error) {
	const what = "set the weight of a server"
	if percent < admin.MinWeight || percent > admin.MaxWeight {
		why := fmt.Sprintf("%d%% is not between %d%% and %d%%", percent, admin.MinWeight, admin.MaxWeight)
		return nil, admin.Refuse(what, why, "100 is the usual weight; to give a server no devices, use rootctl server drain")
	}
	_, o, err := m.Find(what, name)
	if err != nil {
		return nil, err
	}
	if weightPercent(o) != percent {
		if _, err := m.log.Change(ctx, what, &fsm.MemberSet{ID: o.ID, Weight: uint16(percent * weightPerPercent)}); err != nil {
			return nil, err
		}
	}
	return m.get(o.ID)
}

func weightPercent(m *fsm.Member) int {
	return int(cmp.Or(m.Weight, fsm.UsualWeight)) / weightPerPercent
}

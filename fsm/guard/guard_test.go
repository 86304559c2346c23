package guard_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	home   vl2.NetworkID = 1 << 24
	laptop vl1.Address   = 5
)

// member is a log with a guard.
type member struct {
	*testing.T
	guard.Guard
	machine *fsm.FSM
	index   uint64
	// missed is a change that the member applies only when it confirms its view, or just before its own change.
	missed fsm.Command
}

func newMember(t *testing.T, judge guard.Judge) *member {
	t.Helper()
	machine, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	m := &member{T: t, machine: machine}
	m.apply(&fsm.Bootstrap{ID: [16]byte{1}, Name: "alice", Root: vl1.Identity{Address: 1, Key: vl1.PublicKey{1}}, Created: 1})
	m.apply(&fsm.Set{Key: "feature_level", Value: "7"})
	m.apply(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: home}})
	m.apply(authorizing(true))
	m.SetJudge(judge)
	return m
}

func (m *member) apply(c fsm.Command) fsm.Response {
	entry, err := fsm.Encode(c)
	if err != nil {
		m.Fatal(err)
	}
	fsm.Stamp(entry, time.Now().UnixMilli())
	m.index++
	return m.machine.Apply(&raft.Log{Index: m.index, Type: raft.LogCommand, Data: entry}).(fsm.Response)
}

func (m *member) catchUp() error {
	if m.missed != nil {
		m.apply(m.missed)
		m.missed = nil
	}
	return nil
}

func (m *member) change(ctx context.Context, c fsm.Command) error {
	submit := func(v *guard.Verdict) (fsm.Response, error) {
		_ = m.catchUp()
		r := m.apply(v.Command)
		return r, r.Err
	}
	_, err := m.Pass(ctx, guard.Log{View: m.machine.View(), Confirm: m.catchUp, Submit: submit}, c)
	return err
}

func (m *member) laptop() *network.Device { return laptopIn(m.machine.View().State()) }

func laptopIn(s *fsm.State) *network.Device { return s.Networks.DeviceOrEmpty(home, laptop) }

func setting(fields network.Fields, to network.Device) fsm.Command {
	to.Network, to.Address = home, laptop
	return fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: fields, To: to}}}
}

func authorizing(is bool) fsm.Command {
	return setting(network.DeviceAuthorized, network.Device{Authorized: is})
}

var errBlocked = errors.New("it is blocked")

func keepBlocked(c *guard.Change) []guard.Finding {
	if laptopIn(c.Before).ShutOut() && laptopIn(c.After).Authorized {
		return []guard.Finding{{Refusal: errBlocked}}
	}
	return nil
}

func TestBlockOvertakesAnAuthorization(t *testing.T) {
	m := newMember(t, keepBlocked)
	m.missed = authorizing(false)
	if err := m.change(t.Context(), authorizing(true)); !errors.Is(err, errBlocked) || m.laptop().Authorized {
		t.Errorf("got %v, and authorized is %v", err, m.laptop().Authorized)
	}
}

func TestBlockOvertakesTheAuthorizationOfAnUnknownDevice(t *testing.T) {
	m := newMember(t, keepBlocked)
	m.apply(fsm.Devices{DeviceChanges: network.DeviceChanges{{Forget: true, To: *m.laptop()}}})
	m.missed = setting(network.DeviceAuthorized|network.DeviceRefuse, network.Device{})
	if err := m.change(t.Context(), authorizing(true)); !errors.Is(err, errBlocked) || m.laptop().Authorized {
		t.Errorf("got %v, and authorized is %v", err, m.laptop().Authorized)
	}
}

func TestOldViewRefusesNothing(t *testing.T) {
	m := newMember(t, keepBlocked)
	m.apply(authorizing(false))
	m.missed = authorizing(true)
	if err := m.change(t.Context(), authorizing(true)); err != nil {
		t.Error(err)
	}
}

func TestAmendmentsApplyWithTheChange(t *testing.T) {
	m := newMember(t, func(c *guard.Change) []guard.Finding {
		if d := laptopIn(c.After); d.Note != d.Name {
			return []guard.Finding{{Amendment: []fsm.Command{setting(network.DeviceNote, network.Device{Note: d.Name})}}}
		}
		return nil
	})
	before := m.index
	if err := m.change(t.Context(), setting(network.DeviceName, network.Device{Name: "a"})); err != nil {
		t.Fatal(err)
	}
	if m.laptop().Note != "a" || m.index != before+1 {
		t.Errorf("the note is %q after %d entries", m.laptop().Note, m.index-before)
	}
}

func TestRulesThatNeverSettleRefuse(t *testing.T) {
	m := newMember(t, func(*guard.Change) []guard.Finding {
		return []guard.Finding{{Amendment: []fsm.Command{authorizing(true)}}}
	})
	if err := m.change(t.Context(), setting(network.DeviceName, network.Device{Name: "a"})); err == nil || m.laptop().Name != "" {
		t.Errorf("got %v and the name %q", err, m.laptop().Name)
	}
}

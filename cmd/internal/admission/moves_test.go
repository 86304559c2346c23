package admission

import (
	"context"
	"net/http"
	"path"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func (r *rig) moveLine() (code string, err error) {
	terms := admin.InvitationTerms{MovesFrom: 0x8056c2e21c000001}
	made, err := r.Invite(r.tb.Context(), &admin.InvitationRequest{Network: home, InvitationTerms: terms})
	if err != nil {
		return "", err
	}
	return path.Base(made.Link), nil
}

func TestMoveNeedsAllMembersUpgraded(t *testing.T) {
	if _, err := newRig(t, 4).moveLine(); err == nil {
		t.Error("an older member would let a device in by this line")
	}
}

func TestWhoHasNotMoved(t *testing.T) {
	const byLine, failed, phone, off, stranger vl1.Address = 0x1000000001, 0x1000000002, 0x1000000003, 0x1000000004, 0x1000000005
	r, all := newRig(t, fsm.RecordsLevel), []vl1.Address{byLine, failed, phone, off}
	var adopted network.DeviceChanges
	for _, a := range all {
		d := network.Device{Network: home, Address: a, Authorized: true}
		adopted = append(adopted, network.DeviceChange{Set: network.DeviceAuthorized, To: d})
	}
	_, err := r.log.Change(t.Context(), "adopt", fsm.Devices{DeviceChanges: adopted})
	r.must(err)
	code, err := r.moveLine()
	r.must(err)
	if err := r.Redeem(t.Context(), code, Applicant{Address: stranger}); statusOf(err) != http.StatusForbidden || r.isIn(stranger) {
		t.Errorf("a stranger with the line: %v", err)
	}
	r.must(r.ReportMove(t.Context(), code, byLine, admin.MoveRuns))
	r.must(r.ReportMove(t.Context(), code, byLine, ""))
	r.must(r.ReportMove(t.Context(), code, failed, admin.MoveFailed))

	seen := map[vl1.Address]time.Time{failed: r.now(), phone: r.now()}
	r.must(r.noteArrivals(t.Context(), home, func(_ context.Context, _ vl2.NetworkID, _ string, yield func(*admin.Device) error) error {
		for _, a := range all {
			r.must(yield(&admin.Device{Address: a, Move: MoveOf(r.state(), home, a, seen[a])}))
		}
		return nil
	}))
	_, err = r.moveLine() // a second line does not list them again
	r.must(err)
	for a, want := range map[vl1.Address]string{byLine: "", failed: admin.MoveFailed, phone: "", off: admin.MoveWaits} {
		if got := MoveOf(r.state(), home, a, time.Time{}); got != want {
			t.Errorf("when it is offline, device %s is %q, want %q", a, got, want)
		}
	}
}

package admission

import (
	"errors"
	"net/http"
	"path"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
)

func TestInvitationGivesOnlyNewDevices(t *testing.T) {
	r := newRig(t, network.InventoryLevel)
	r.must(r.redeemNew(admin.InvitationTerms{}, Applicant{Address: 1}))
	q := &admin.InvitationRequest{Network: home, Uses: 9, Note: "for Ben"}
	q.Owner, q.Tags = " Ben@example.net ", []admin.DeviceTag{{ID: 1, Value: 1}}
	code := path.Base(must(r.Invite(t.Context(), q)).Link)
	r.must(errors.Join(r.Redeem(t.Context(), code, Applicant{Address: 1}), r.Redeem(t.Context(), code, Applicant{Address: 2})))
	if d := r.device(1); d.Owner+d.Note != "" {
		t.Errorf("a device that was in already has the owner %q and the note %q", d.Owner, d.Note)
	}
	if d := r.device(2); d.Owner != "ben@example.net" || d.Note != "for Ben" {
		t.Errorf("a new device has the owner %q and the note %q", d.Owner, d.Note)
	}
	r.bar("ben@example.net")
	if err := r.Redeem(t.Context(), code, Applicant{Address: 3}); statusOf(err) != http.StatusForbidden || r.isIn(2) {
		t.Errorf("after the owner was shut out: %v; the device is in: %v", err, r.isIn(2))
	}
	if _, err := newRig(t, network.GrantsLevel).Invite(t.Context(), q); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("before the upgrade is finalized: %v", err)
	}
}

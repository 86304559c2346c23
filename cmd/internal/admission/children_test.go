package admission

import (
	"errors"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func (r *rig) cascade(name *admin.InvitationName) admin.Cascade {
	r.tb.Helper()
	revoked, err := r.RevokeInvitation(r.tb.Context(), &admin.InvitationName{Network: name.Network, ID: name.ID, Cascade: true})
	r.must(err)
	return *revoked.Cascade
}

// age lets an invitation have expired so long ago that the next one tidies it away.
func (r *rig) age(code string) {
	r.tb.Helper()
	r.must(r.records.Edit(r.tb.Context(), "test", func(tx *records.Tx) error {
		v := records.Invitations.Get(tx, hashOf(code))
		v.Expires = time.Now().Add(-keptFor - time.Hour)
		records.Invitations.Put(tx, v)
		return nil
	}))
	r.invite(office, 1)
}

func TestCascadeCountsWhatItCannotEnd(t *testing.T) {
	r := newRig(t, 4)
	code, name := r.invite(home, 2)
	r.must(r.Redeem(t.Context(), code, Applicant{Address: 1}))
	ci := &admin.CredentialName{Kind: admin.CredentialAPIToken, Name: "ci"}
	if _, err := r.RevokeChildren(t.Context(), ci); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("a log without parents must not answer that there are no children: %v", err)
	}
	r.finalize()
	r.must(r.Redeem(t.Context(), code, Applicant{Address: 2}))
	if got := r.cascade(name); got != (admin.Cascade{Ended: 1, Unrecorded: 1}) || !r.isIn(1) || r.isIn(2) {
		t.Errorf("got %+v; the first device is in: %v, the second: %v", got, r.isIn(1), r.isIn(2))
	}
}

func TestCascadeOfAForgottenInvitation(t *testing.T) {
	r := newRig(t, fsm.RecordsLevel)
	code, name := r.invite(home, 1)
	r.must(r.Redeem(t.Context(), code, Applicant{Address: 1}))
	if r.age(code); records.Invitations.Has(r.records.Now(), hashOf(code)) {
		t.Fatal("the invitation is still stored")
	}
	if got := r.cascade(name); got != (admin.Cascade{Ended: 1}) || r.isIn(1) {
		t.Errorf("got %+v; the device is in: %v", got, r.isIn(1))
	}
	if _, err := r.RevokeInvitation(t.Context(), name); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("without devices, nothing is left of it, but got %v", err)
	}
}

func TestDevicesOfATokenAreListedAfterWeeks(t *testing.T) {
	r := newRig(t, fsm.RecordsLevel)
	token := must(r.CreateAPIToken(t.Context(), &admin.APITokenRequest{Name: "ci", Role: admin.ConsoleNetworks}))
	credential := r.TokenOf(token.Token).Credential()
	made := must(r.Invite(admin.WithCaller(t.Context(), admin.Caller{Credential: credential}), &admin.InvitationRequest{Network: home}))
	r.must(r.Redeem(t.Context(), path.Base(made.Link), Applicant{Address: 1}))
	r.age(path.Base(made.Link))
	for address, author := range map[vl1.Address]string{2: credential.Author(), 3: "ci"} {
		change := network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: home, Address: address, Authorized: true}}
		r.applyAs(author, fsm.Devices{DeviceChanges: network.DeviceChanges{change}})
	}

	var commands []string
	for _, c := range must(r.Children(t.Context(), &admin.CredentialName{Kind: admin.CredentialAPIToken, Name: "ci"})) {
		commands = append(commands, strings.ReplaceAll(c.Command, home.String(), "home"))
	}
	want := []string{
		"rootctl network invitation revoke home " + made.ID + " --cascade",
		"rootctl network device block home 0000000002",
	}
	if diff := cmp.Diff(want, commands); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

package admission

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func (r *rig) setPolicy(text string) {
	to := network.Network{ID: home, Policy: text, Rules: vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})}
	r.log.Must(&fsm.Network{Op: network.NetworkSet, Set: network.NetworkPolicy | network.NetworkRules, To: to})
}

func TestOnlyOperatorsGiveNamesOfThePolicy(t *testing.T) {
	r := newRig(t, fsm.RecordsLevel)
	r.allow(admin.SignInPolicy{Network: home, Anybody: true})
	r.setPolicy("boss and boss-2 reach everybody")
	r.must(r.redeemNew(admin.InvitationTerms{}, Applicant{Address: 1, Name: "BOSS"}))
	r.must(r.SignIn(t.Context(), person("1", "eve@example.net"), home, Applicant{Address: 2, Name: "boss"}))
	r.must(r.redeemNew(admin.InvitationTerms{Name: "boss"}, Applicant{Address: 3}))
	r.must(r.redeemNew(admin.InvitationTerms{Name: "boss"}, Applicant{Address: 4}))
	made, err := r.Invite(t.Context(), &admin.InvitationRequest{Network: home, Name: "boss"})
	if err != nil || !strings.Contains(fmt.Sprint(made.Notes), "a new one will be called boss-6") {
		t.Errorf("an invitation for a name that is taken: %+v, %v", made, err)
	}
	for i, want := range []string{"BOSS-3", "boss-4", "boss", "boss-5"} {
		if got := r.device(vl1.Address(i + 1)).Name; got != want {
			t.Errorf("device %d is called %q, want %q", i+1, got, want)
		}
	}
}

func TestGroupsFollowThePerson(t *testing.T) {
	r := newRig(t, fsm.RecordsLevel)
	r.allow(admin.SignInPolicy{Network: home, Anybody: true})
	r.setPolicy("group=ops and group=Sales reach everybody")
	if inUse := groupsInUse(r.state()); !inUse["ops"] || !inUse["Sales"] {
		t.Errorf("groups in use: %v", inUse)
	}
	wantGroups := func(when string, device vl1.Address, want ...string) {
		t.Helper()
		if got := r.device(device).Groups(); !slices.Equal(got, want) {
			t.Errorf("%s, device %d has the groups %v, want %v", when, device, got, want)
		}
	}
	r.must(r.signIn(person("1", "ann@example.net", "ops"), 1))
	wantGroups("after its sign-in", 1, "ops")
	r.must(r.signIn(person("1", "ann@example.net", "Sales"), 2))
	wantGroups("after the sign-in of another device", 1, "Sales")

	unknown := person("1", "ann@example.net")
	unknown.groupsUnknown = true
	r.must(r.signIn(unknown, 2))
	wantGroups("when the provider cannot say", 2, "Sales")

	must(r.GiveDevice(t.Context(), &admin.DeviceOwner{Network: home, Device: 1, Owner: "ben@example.net"}))
	wantGroups("with a new owner", 1)
	r.lapse(2)
	wantGroups("after its end", 2)
}

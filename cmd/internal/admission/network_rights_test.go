package admission

import (
	"errors"
	"slices"
	"testing"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

var deleteHome = &fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: home}}

func rightsIn(networks ...vl2.NetworkID) admin.Rights {
	return admin.Rights{Role: admin.ConsoleNetworks, Networks: networks}
}

func TestRightsEndWithTheirNetwork(t *testing.T) {
	for name, remove := range map[string]func(*rig){
		"with the deletion": func(r *rig) {
			r.log.Must(&fsm.Batch{Commands: append(must(Holders{}.EndRights(r.state(), home)), deleteHome)})
		},
		"deleted by an older version": func(r *rig) {
			r.log.Must(deleteHome)
			r.must(r.endOrphanedRights(t.Context()))
		},
	} {
		r := newRig(t, fsm.RecordsLevel)
		holders := map[string]admin.Rights{"one": rightsIn(home), "two": rightsIn(home, office), "all": rightsIn()}
		secrets := map[string]string{}
		for holder, rights := range holders {
			secrets[holder] = must(r.CreateAPIToken(t.Context(), &admin.APITokenRequest{Name: holder, Rights: rights})).Token
			must(r.SetGroupRole(t.Context(), &admin.GroupRole{Group: holder, Rights: rights}))
		}
		remove(r)
		if r.TokenOf(secrets["one"]) != nil || records.ConsoleRoles.Has(r.records.Now(), "one") {
			t.Errorf("%s: rights stay that were only for the deleted network", name)
		}
		for holder, want := range map[string][]vl2.NetworkID{"two": {office}, "all": nil} {
			token, role := r.TokenOf(secrets[holder]), records.ConsoleRoles.Get(r.records.Now(), holder)
			if !slices.Equal(token.Networks, want) || !slices.Equal(role.Networks, want) {
				t.Errorf("%s: the token %s has the networks %v and the role %v, want %v", name, holder, token.Networks, role.Networks, want)
			}
		}
	}
}

func TestNoRightsForANetworkThatIsDeletedMeanwhile(t *testing.T) {
	r := newRig(t, fsm.RecordsLevel)
	r.log.Overtake = func() { r.log.Must(deleteHome) }
	for _, want := range []error{admin.ErrRefused, admin.ErrNotFound} {
		made, err := r.CreateAPIToken(t.Context(), &admin.APITokenRequest{Name: "ci", Rights: rightsIn(home)})
		if !errors.Is(err, want) || r.TokenOf(made.Token) != nil {
			t.Errorf("got %v, want %v and no token", err, want)
		}
	}
}

package admission

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

var spellings = []string{
	"%s@example.net", " %s@EXAMPLE.net ", "Some Body <%s@example.net>", `"Body, Some" <%s@example.net>`, "mailto:%s@example.net",
	`"%s@example.net"`, "'%s@example.net'",
}

func (r *rig) token(name, owner string) string {
	q := &admin.APITokenRequest{Name: name, Owner: owner, Role: admin.ConsoleEverything}
	return must(r.CreateAPIToken(r.tb.Context(), q)).Token
}

func (r *rig) calledBy(c admin.Credential) context.Context {
	return admin.WithCaller(r.tb.Context(), admin.Caller{Credential: c})
}

// storeOwner authorizes a device with an owner as an earlier release has stored it.
func (r *rig) storeOwner(a vl1.Address, owner string) {
	d := network.Device{Network: home, Address: a, Authorized: true, Owner: strings.ToLower(strings.TrimSpace(owner))}
	r.log.Must(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized | network.DeviceOwner, To: d}}})
}

// equip gives a person one of each kind of device and credential. Each result tries one of them.
func (r *rig) equip(user, spelling string, first vl1.Address, withProvider bool) map[string]func() bool {
	ctx, typed, address := r.tb.Context(), fmt.Sprintf(spelling, user), user+"@example.net"
	isIn := func(a vl1.Address) func() bool { return func() bool { return r.isIn(a) } }
	unused := first + 10
	admits := func(ctx context.Context, owner string) func() bool {
		made := must(r.Invite(ctx, &admin.InvitationRequest{Network: home, Uses: 9, Owner: owner}))
		return func() bool {
			unused++
			return r.Redeem(r.tb.Context(), path.Base(made.Link), Applicant{Address: unused}) == nil && r.isIn(unused)
		}
	}
	r.must(r.redeemNew(admin.InvitationTerms{Owner: typed}, Applicant{Address: first}))
	r.must(r.redeemNew(admin.InvitationTerms{}, Applicant{Address: first + 1}))
	must(r.GiveDevice(ctx, &admin.DeviceOwner{Network: home, Device: first + 1, Owner: typed}))
	r.storeOwner(first+2, typed)
	r.storeOwner(first+3, "other@example.net, "+typed)

	secret, given, revoked := r.token(user, typed), r.token(user+"-given", ""), r.token(user+"-revoked", typed)
	must(r.GiveAPIToken(ctx, &admin.APITokenOwner{Name: user + "-given", Owner: typed}))
	login, token := r.LogInByToken(secret)
	key := fsm.KeyHash{byte(first)}
	r.log.Must(&fsm.SetOperator{KeyHash: key, Name: strings.ToUpper(address), Expires: time.Now().Add(time.Hour).UnixMilli()})
	operator := admin.Credential{Kind: admin.CredentialOperator, Name: strings.ToUpper(address), ID: hex.EncodeToString(key[:])}
	link := must(r.LinkCaller(typed)).Credential
	works := map[string]func() bool{
		"invited device": isIn(first), "given device": isIn(first + 1), "stored device": isIn(first + 2), "shared device": isIn(first + 3),
		"invitation for them":           admits(ctx, typed),
		"invitation by their token":     admits(r.calledBy(token.Credential()), ""),
		"invitation by a revoked token": admits(r.calledBy(r.TokenOf(revoked).Credential()), ""),
		"invitation by their operator":  admits(r.calledBy(operator), ""),
		"invitation by their link":      admits(r.calledBy(link), ""),
		"token":                         func() bool { return r.TokenOf(secret) != nil },
		"given token":                   func() bool { return r.TokenOf(given) != nil },
		"login by token":                func() bool { return r.ResumeToken(login) != nil },
		"operator certificate":          func() bool { return r.IsValid(operator) },
		"login by link":                 func() bool { return r.IsValid(link) },
	}
	must(r.RevokeAPIToken(ctx, user+"-revoked"))
	if withProvider {
		who := person(user, address, "admins")
		r.must(r.signIn(who, first+4))
		works["signed-in device"], works["invitation by their account"] = isIn(first+4), admits(r.calledBy(who.Credential()), "")
		works["login by sign-in"] = func() bool { return r.RightsOf(r.Resume(who)) != nil }
	}
	return works
}

func TestNothingOfABlockedPersonWorks(t *testing.T) {
	for _, withProvider := range []bool{false, true} {
		for _, given := range spellings {
			for _, blocked := range spellings {
				t.Run(fmt.Sprint(withProvider, given, blocked), func(t *testing.T) { offboard(t, withProvider, given, blocked) })
			}
		}
	}
}

func offboard(t *testing.T, withProvider bool, given, blocked string) {
	t.Helper()
	r := newRig(t, records.OwnersLevel)
	if withProvider {
		r.allow(admin.SignInPolicy{Network: home, Anybody: true})
		must(r.SetGroupRole(t.Context(), &admin.GroupRole{Group: "admins", Role: admin.ConsoleEverything}))
	} else {
		r.must(records.SignInProvider.Set(t.Context(), r.records, "test", nil))
	}
	leaver, colleague := r.equip("ann", given, 100, withProvider), r.equip("joann", given, 200, withProvider)
	expect := func(when string, all map[string]func() bool, want bool) {
		for what, works := range all {
			if works() != want {
				t.Errorf("%s: the %s works: %v", when, what, !want)
			}
		}
	}
	expect("before", leaver, true)
	name := fmt.Sprintf(blocked, "ann")
	shown := must(r.ShowPerson(t.Context(), name)).Holdings.Items
	ended := must(r.BarPerson(t.Context(), &admin.PersonChange{Name: name, Barred: true})).Holdings.Items
	if !slices.EqualFunc(shown, ended, func(x, y admin.Holding) bool { return x.ID == y.ID && x.State != y.State }) || len(ended) < 13 {
		t.Errorf("shown: %+v\nended: %+v", shown, ended)
	}
	expect("after the block", leaver, false)
	expect("of a colleague", colleague, true)
	if again := must(r.BarPerson(t.Context(), &admin.PersonChange{Name: name, Barred: true})); len(again.Holdings.Items) > 0 {
		t.Errorf("a second block ends %+v", again.Holdings.Items)
	}
	_, linkErr := r.LinkCaller(name)
	_, tokenErr := r.CreateAPIToken(t.Context(), &admin.APITokenRequest{Name: "x", Owner: name, Role: admin.ConsoleLook})
	for _, err := range []error{linkErr, tokenErr, r.CheckNotBlocked(name)} {
		if !strings.Contains(fmt.Sprint(err), "ann@example.net is blocked") {
			t.Errorf("a new credential: %v", err)
		}
	}

	must(r.BarPerson(t.Context(), &admin.PersonChange{Name: name}))
	expect("after the unblock", leaver, false)
	if r.TokenOf(r.token("new", name)) == nil || !r.IsValid(must(r.LinkCaller(name)).Credential) {
		t.Error("after the unblock, a new credential does not work")
	}
}

func TestOnePersonInTheList(t *testing.T) {
	r := newRig(t, records.OwnersLevel)
	for i, spelling := range spellings {
		r.storeOwner(vl1.Address(1+i), fmt.Sprintf(spelling, "ann"))
	}
	r.token("ben", "Ben <ben@example.net>")
	must(r.Invite(t.Context(), &admin.InvitationRequest{Network: home, Owner: "CHO@example.net"}))
	want := []admin.Person{
		{Name: "ann@example.net", Devices: len(spellings), Authorized: len(spellings)},
		{Name: "ben@example.net", Tokens: 1},
		{Name: "cho@example.net", Invitations: 1},
	}
	if got := must(r.People(t.Context())); !slices.Equal(got, want) {
		t.Errorf("got %+v", got)
	}
}

func TestTwoAddressesAreRefused(t *testing.T) {
	const two = "a@example.net, b@example.net"
	r := newRig(t, records.OwnersLevel)
	r.storeOwner(1, "ann@example.net")
	limited := admin.WithRights(t.Context(), &admin.Rights{Role: admin.ConsoleNetworks, Networks: []vl2.NetworkID{home}})
	errs := make([]error, 6)
	_, errs[0] = r.Invite(t.Context(), &admin.InvitationRequest{Network: home, Owner: two})
	_, errs[1] = r.GiveDevice(t.Context(), &admin.DeviceOwner{Network: home, Device: 1, Owner: two})
	_, errs[2] = r.GiveDevice(limited, &admin.DeviceOwner{Network: home, Device: 1, Owner: two})
	_, errs[3] = r.CreateAPIToken(t.Context(), &admin.APITokenRequest{Name: "x", Owner: two, Role: admin.ConsoleLook})
	_, errs[4] = r.BarPerson(t.Context(), &admin.PersonChange{Name: two, Barred: true})
	_, errs[5] = r.LinkCaller(two)
	for i, err := range errs {
		if !strings.Contains(fmt.Sprint(err), "2 addresses") {
			t.Errorf("request %d: %v", i, err)
		}
	}
}

func TestTokenThatIsMadeDuringABlockEnds(t *testing.T) {
	r := newRig(t, records.OwnersLevel)
	var secret string
	r.log.Overtake = func() { secret = r.token("ann", "ann@example.net") }
	r.bar("ann@example.net")
	if r.TokenOf(secret) != nil {
		t.Error("a token that has overtaken the block works")
	}
	r.log.Overtake = func() { r.bar("ben@example.net") }
	q := &admin.APITokenRequest{Name: "ben", Owner: "ben@example.net", Role: admin.ConsoleLook}
	if made, err := r.CreateAPIToken(t.Context(), q); err == nil || r.TokenOf(made.Token) != nil {
		t.Errorf("a token that the block has overtaken: %v", err)
	}
}

func TestTokenFollowsARenamedAccount(t *testing.T) {
	r := newRig(t, records.OwnersLevel)
	r.allow(admin.SignInPolicy{Network: home, Anybody: true})
	r.must(r.signIn(person("1", "old@example.net"), 1))
	secret := r.token("ann", "old@example.net")
	r.must(r.signIn(person("1", "new@example.net"), 1))
	r.bar("new@example.net")
	if r.TokenOf(secret) != nil {
		t.Error("the token with the former address works")
	}
}

func TestTokenCannotLeaveItsOwner(t *testing.T) {
	r := newRig(t, records.OwnersLevel)
	token := r.TokenOf(r.token("ann", "ann@example.net"))
	if _, err := r.GiveAPIToken(r.calledBy(token.Credential()), &admin.APITokenOwner{Name: "ann"}); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("got %v", err)
	}
}

// An earlier release has blocked people, and has left their invitations open.
func TestInvitationOfABlockedPersonIsNotOpen(t *testing.T) {
	r := newRig(t, records.OwnersLevel-1)
	made := must(r.Invite(t.Context(), &admin.InvitationRequest{Network: home, Owner: "ann@x.net"}))
	r.must(r.records.Edit(t.Context(), "test", func(tx *records.Tx) error {
		records.BarredPeople.Put(tx, &records.Barred{Key: "ann@x.net"})
		return nil
	}))
	for _, when := range []string{"blocked", "unblocked"} {
		state := must(r.Invitations(t.Context(), home))[0].State
		if err := r.Redeem(t.Context(), path.Base(made.Link), Applicant{Address: 1}); err == nil || state != admin.InvitationRevoked {
			t.Errorf("%s: the invitation is %s: %v", when, state, err)
		}
		must(r.BarPerson(t.Context(), &admin.PersonChange{Name: "ann@x.net"}))
	}
}

func TestOwnersOfTokensNeedTheirLevel(t *testing.T) {
	r := newRig(t, records.OwnersLevel-1)
	r.token("ann", "")
	_, err := r.GiveAPIToken(t.Context(), &admin.APITokenOwner{Name: "ann", Owner: "ann@example.net"})
	if !strings.Contains(fmt.Sprint(err), "needs feature level 7") {
		t.Errorf("got %v", err)
	}
	link := must(r.LinkCaller("ann@example.net")).Credential
	blocked := must(r.BarPerson(t.Context(), &admin.PersonChange{Name: "ann@example.net", Barred: true}))
	if unowned := blocked.Holdings.Unowned; len(unowned) != 1 || unowned[0].Name != "ann" || r.IsValid(link) {
		t.Errorf("without an owner: %+v; the link works: %v", unowned, r.IsValid(link))
	}
}

func TestDeviceFollowsARenamedAccount(t *testing.T) {
	r := newRig(t, records.OwnersLevel)
	r.allow(admin.SignInPolicy{Network: home, Anybody: true})
	for i, name := range []string{"ann", "ben"} {
		first := vl1.Address(10 * (1 + i))
		r.must(r.signIn(person(name, name+"@example.net"), first))
		r.must(r.redeemNew(admin.InvitationTerms{Owner: name + "@example.net"}, Applicant{Address: first + 1}))
		r.must(r.signIn(person(name, name+"@example.org"), first))
	}
	r.must(r.signIn(person("another ben", "ben@example.net"), 30))
	r.bar("ann@example.org")
	r.bar("ben@example.org")
	if r.isIn(11) || !r.isIn(30) {
		t.Errorf("the device that was invited under the former address is in: %t; that of the next holder of one: %t", r.isIn(11), r.isIn(30))
	}
}

// A device that is in already gets the rights of an invitation, but not its owner.
func TestBlockNamesInvitedDevicesWithoutOwner(t *testing.T) {
	r := newRig(t, records.OwnersLevel)
	r.must(r.redeemNew(admin.InvitationTerms{Name: "visitor", ForSeconds: 3600}, Applicant{Address: 1}))
	r.must(r.redeemNew(admin.InvitationTerms{Owner: "ann@example.net"}, Applicant{Address: 1}))
	r.must(r.redeemNew(admin.InvitationTerms{Owner: "ann@example.net"}, Applicant{Address: 2}))
	r.must(r.redeemNew(admin.InvitationTerms{Name: "kiosk"}, Applicant{Address: 3}))
	stays := must(r.BarPerson(t.Context(), &admin.PersonChange{Name: "ann@example.net", Barred: true})).Holdings.Unowned
	if len(stays) != 1 || stays[0].Kind != admin.HoldingDevice || stays[0].Name != "visitor" {
		t.Errorf("the block names %+v", stays)
	}
}

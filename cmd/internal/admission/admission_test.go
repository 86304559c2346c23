package admission

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const home, office = recordstest.Home, recordstest.Office

// surroundings are a controller for which every device asks, and pages with a name.
type surroundings struct{}

func (surroundings) Admit(s *fsm.State, d *network.Device, a *netadmin.Admission) fsm.Command {
	return a.Command(s, d, time.Now().UnixMilli())
}

func (surroundings) Asking(context.Context, vl2.NetworkID, vl1.Address) (*admin.Device, error) {
	return &admin.Device{}, nil
}

func (surroundings) ChangeNetwork(context.Context, *admin.Change) (*admin.Network, error) {
	return nil, admin.ErrUnavailable
}

func (surroundings) Links(path string) ([]install.Link, error) {
	return []install.Link{{URL: "https://zt.example.net" + path}}, nil
}

func (surroundings) AddressNotes() []string { return nil }

// audit is a record of changes for one goroutine.
type audit struct{ lines []admin.ChangeRecord }

func (a *audit) Record(_ context.Context, by, what string) {
	a.lines = append(a.lines, admin.ChangeRecord{By: by, What: what})
}

func (a *audit) FindChanges(context.Context, *admin.ChangeQuery) ([]admin.ChangeRecord, error) {
	return a.lines, nil
}

var quiet = slog.New(slog.DiscardHandler)

var root = sync.OnceValue(func() *vl1.SecretIdentity {
	id, err := vl1.NewHasher().Generate()
	if err != nil {
		panic(err)
	}
	return id
})

type rig struct {
	*Service
	tb  testing.TB
	log *recordstest.Log
}

func newRig(tb testing.TB, level int) *rig {
	tb.Helper()
	log := recordstest.New(tb, level, home, office)
	r := &rig{New(Options{Log: log, Identity: root(), Networks: surroundings{}, Pages: surroundings{}, Audit: new(audit), Logger: quiet}), tb, log}
	r.must(records.SignInProvider.Set(tb.Context(), r.records, "test", &records.Provider{Provider: &admin.Provider{Issuer: "i"}}))
	return r
}

func atBothLevels(t *testing.T, f func(*rig)) {
	t.Helper()
	for _, level := range []int{4, fsm.RecordsLevel} {
		t.Run(fmt.Sprint("level ", level), func(t *testing.T) { f(newRig(t, level)) })
	}
}

func (r *rig) must(err error) {
	r.tb.Helper()
	if err != nil {
		r.tb.Fatal(err)
	}
}

func (r *rig) invite(id vl2.NetworkID, uses int) (code string, name *admin.InvitationName) {
	r.tb.Helper()
	made, err := r.Invite(r.tb.Context(), &admin.InvitationRequest{Network: id, Uses: uses})
	r.must(err)
	return path.Base(made.Link), &admin.InvitationName{Network: id, ID: made.ID}
}

func (r *rig) revoke(name *admin.InvitationName) {
	r.tb.Helper()
	_, err := r.RevokeInvitation(r.tb.Context(), name)
	r.must(err)
}

func (r *rig) bar(name string) {
	r.tb.Helper()
	_, err := r.BarPerson(r.tb.Context(), &admin.PersonChange{Name: name, Barred: true, InAdvance: true})
	r.must(err)
}

func (r *rig) allow(p admin.SignInPolicy) {
	r.tb.Helper()
	_, err := r.SetSignInPolicy(r.tb.Context(), &p)
	r.must(err)
}

// person returns somebody with a verified address, who has just signed in at the provider.
func person(subject, address string, groups ...string) *Person {
	return &Person{Issuer: "i", Subject: subject, Name: address, Email: address, Groups: groups, At: time.Now()}
}

func (r *rig) isIn(device vl1.Address) bool { return r.state().Networks.Authorizes(device) }

// statusOf returns the status of a rejection, or 0.
func statusOf(err error) int {
	if r, ok := errors.AsType[*Rejection](err); ok {
		return r.Status
	}
	return 0
}

func TestRedeem(t *testing.T) {
	const device, other = 5, 6
	redeem := func(r *rig, code string, a vl1.Address) error {
		return r.Redeem(r.tb.Context(), code, Applicant{Address: a})
	}
	type setUp func(r *rig, code string, name *admin.InvitationName)
	for why, c := range map[string]struct {
		before setUp
		status int
	}{
		"it is open":         {func(*rig, string, *admin.InvitationName) {}, 0},
		"it runs twice":      {func(r *rig, code string, _ *admin.InvitationName) { r.must(redeem(r, code, device)) }, 0},
		"another device":     {func(r *rig, code string, _ *admin.InvitationName) { r.must(redeem(r, code, other)) }, http.StatusGone},
		"it was revoked":     {func(r *rig, _ string, name *admin.InvitationName) { r.revoke(name) }, http.StatusGone},
		"revoked on the way": {func(r *rig, _ string, name *admin.InvitationName) { r.log.Overtake = func() { r.revoke(name) } }, http.StatusGone},
		"used on the way": {func(r *rig, code string, _ *admin.InvitationName) {
			r.log.Overtake = func() { r.must(redeem(r, code, other)) }
		}, http.StatusGone},
		"another one is made on the way": {func(r *rig, _ string, _ *admin.InvitationName) {
			r.log.Overtake = func() { r.invite(office, 1) }
		}, 0},
		"the device is denied": {func(r *rig, _ string, _ *admin.InvitationName) {
			r.log.Must(&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: device, Verdict: fsm.AccessDeny}}})
		}, http.StatusForbidden},
		"the network was deleted": {func(r *rig, _ string, _ *admin.InvitationName) {
			r.log.Must(&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: home}})
		}, http.StatusNotFound},
	} {
		t.Run(why, func(t *testing.T) {
			atBothLevels(t, func(r *rig) {
				code, name := r.invite(home, 1)
				c.before(r, code, name)
				err := redeem(r, code, device)
				if statusOf(err) != c.status || (err == nil) != (c.status == 0) || r.isIn(device) != (c.status == 0) {
					r.tb.Errorf("got %v, and the device is in: %v; want status %d", err, r.isIn(device), c.status)
				}
			})
		})
	}
}

func TestSignIn(t *testing.T) {
	const device = 5
	ann := person("1", "ann@example.net", "staff")
	byDomain := admin.SignInPolicy{Network: home, Domains: []string{" @Example.NET"}}
	for why, c := range map[string]struct {
		policy    admin.SignInPolicy
		overtaken func(*rig)
		in        bool
	}{
		"by domain":           {byDomain, nil, true},
		"by address":          {admin.SignInPolicy{Network: home, Emails: []string{"Ann@example.net"}}, nil, true},
		"by group":            {admin.SignInPolicy{Network: home, Groups: []string{"staff"}}, nil, true},
		"anybody":             {admin.SignInPolicy{Network: home, Anybody: true}, nil, true},
		"another domain":      {admin.SignInPolicy{Network: home, Domains: []string{"net"}}, nil, false},
		"another network":     {admin.SignInPolicy{Network: office, Anybody: true}, nil, false},
		"shut out on the way": {byDomain, func(r *rig) { r.bar(ann.Name) }, false},
		"closed on the way":   {byDomain, func(r *rig) { r.allow(admin.SignInPolicy{Network: home}) }, false},
		"another is shut out": {byDomain, func(r *rig) { r.bar("bo@example.net") }, true},
	} {
		t.Run(why, func(t *testing.T) {
			atBothLevels(t, func(r *rig) {
				r.allow(c.policy)
				if c.overtaken != nil {
					r.log.Overtake = func() { c.overtaken(r) }
				}
				if err := r.SignIn(t.Context(), ann, home, Applicant{Address: device}); (err == nil) != c.in || r.isIn(device) != c.in {
					r.tb.Errorf("got %v, and the device is in: %v; want %v", err, r.isIn(device), c.in)
				}
				if r.bar(" ANN@example.net"); r.isIn(device) {
					r.tb.Error("the device of a person who is shut out stays in")
				}
			})
		})
	}
}

func TestShuttingOutNeedsNoRoom(t *testing.T) {
	r := newRig(t, fsm.RecordsLevel)
	long := admin.SignInPolicy{Network: home}
	for i := range 4000 {
		long.Emails = append(long.Emails, fmt.Sprintf("member-%04d@example.net", i))
	}
	r.allow(long)
	r.bar("ann@example.net")
	long.Emails = append(long.Emails, strings.Repeat("a", record.MaxValue)+"@example.net")
	if _, err := r.SetSignInPolicy(t.Context(), &long); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("a list over the limit: %v", err)
	}
}

// fill adds n records, as a snapshot would.
func (r *rig) fill(n int, nth func(int) record.Record) {
	const perEntry = 500
	for done := 0; done < n; done += perEntry {
		e := new(fsm.SetRecords)
		for i := done; i < min(n, done+perEntry); i++ {
			e.Changes = append(e.Changes, nth(i))
		}
		r.log.Must(e)
	}
}

func invitationUntil(end time.Time) func(int) record.Record {
	return func(i int) record.Record {
		value := fmt.Sprintf(`{"expires":%q,"uses":1}`, end.Format(time.RFC3339))
		return record.Record{Collection: records.Invitations.Name, Key: hashOf(fmt.Sprint(end, i)), Network: home, Value: value}
	}
}

func TestOldInvitationsGo(t *testing.T) {
	r := newRig(t, fsm.RecordsLevel)
	r.fill(10, invitationUntil(time.Now().Add(-keptFor-time.Hour)))
	r.fill(3, invitationUntil(time.Now().Add(-time.Hour)))
	r.invite(office, 1)
	if left := r.state().Records.Count(records.Invitations.Name, home); left != 3 {
		t.Errorf("%d invitations are left, want the 3 that have just expired", left)
	}
}

func TestAPITokens(t *testing.T) {
	atBothLevels(t, func(r *rig) {
		q := &admin.APITokenRequest{Name: "ci", Role: admin.ConsoleLook}
		var first *admin.NewAPIToken
		r.log.Overtake = func() { first, _ = r.CreateAPIToken(t.Context(), q) }
		second, err := r.CreateAPIToken(t.Context(), q)
		if !errors.Is(err, admin.ErrRefused) || r.TokenOf(second.Token) != nil || r.TokenOf(first.Token) == nil {
			r.tb.Errorf("two tokens with one name at once: %v", err)
		}
		if _, err := r.RevokeAPIToken(t.Context(), "ci"); err != nil || r.TokenOf(first.Token) != nil {
			r.tb.Errorf("a revoked token works: %v", err)
		}
	})
}

// BenchmarkOneChange measures a change beside many records: from the request to the state, and its difference in the backup.
func BenchmarkOneChange(b *testing.B) {
	barred := func(i int) record.Record {
		return record.Record{Collection: records.BarredPeople.Name, Key: fmt.Sprint(i, "@example.net"), Value: "{}"}
	}
	for _, kind := range []struct {
		name   string
		nth    func(int) record.Record
		change func(r *rig, i int)
	}{
		{"invitations", invitationUntil(time.Now().Add(time.Hour)), func(r *rig, _ int) { r.invite(home, 1) }},
		{"people", barred, func(r *rig, i int) { r.bar(fmt.Sprint(i, "@example.org")) }},
	} {
		for _, n := range []int{100, 10_000, 100_000} {
			b.Run(fmt.Sprint(kind.name, "=", n), func(b *testing.B) {
				r := newRig(b, fsm.RecordsLevel)
				r.fill(n, kind.nth)
				bytes, changes := 0, 0
				for ; b.Loop(); changes++ {
					before := r.state()
					kind.change(r, changes)
					delta := before.DeltaTo(r.state())
					bytes += len(delta.Append(nil))
				}
				b.ReportMetric(float64(bytes)/float64(changes), "backup-B/op")
			})
		}
	}
}

func TestLinkShowsOnlyTheDeviceThatItHasLetIn(t *testing.T) {
	const other, first, second = 1, 2, 3
	r := newRig(t, fsm.RecordsLevel)
	r.must(r.redeemNew(admin.InvitationTerms{}, Applicant{Address: other}))
	code, _ := r.invite(home, 9)
	mayShow := func(code string, device vl1.Address) bool {
		err := r.Redeem(t.Context(), code, Applicant{Address: device})
		if !errors.Is(err, ErrIsIn) {
			r.must(err)
		}
		return err == nil && r.IsInOnlyBy(must(r.Invitation(code)), device)
	}
	for i, step := range []struct {
		device vl1.Address
		shown  bool
	}{{other, false}, {first, true}, {first, true}, {second, true}, {first, false}} {
		if got := mayShow(code, step.device); got != step.shown {
			t.Errorf("request %d: device %s is shown: %v, want %v", i, step.device, got, step.shown)
		}
	}
	withTag := &admin.InvitationRequest{Network: home, Tags: []admin.DeviceTag{{ID: 1}}}
	if mayShow(path.Base(must(r.Invite(t.Context(), withTag)).Link), other) {
		t.Error("an invitation shows a device to which it has only added a tag")
	}
}

package cluster

import (
	"errors"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/pki"
)

// TestRotationGoesOn: the reports of the members determine the next step, wherever the rotation was interrupted.
func TestRotationGoesOn(t *testing.T) {
	r := func(ca, signs, next string, trusts ...string) *caReport {
		return &caReport{CA: ca, Signs: signs, Next: next, Trusts: trusts}
	}
	const a, b, c = "sha256:a", "sha256:b", "sha256:c"
	idle := r(a, a, "", a)
	for _, tc := range []struct {
		name    string
		reports []*caReport
		next    string
		step    caStep
	}{
		{"idle", []*caReport{idle, idle, r(a, "", "", a)}, "", caNone},
		{"only the key is made", []*caReport{r(a, a, b, a), idle, idle}, b, caTrust},
		{"one trusts it", []*caReport{r(a, a, b, a, b), idle, idle}, b, caTrust},
		{"two were begun", []*caReport{r(a, a, c, a, c), r(a, a, b, a, b), idle}, b, caTrust},
		{"all trust it", []*caReport{r(a, a, b, a, b), r(a, a, b, a, b), r(a, "", "", a, b)}, b, caRenew},
		{"one has renewed", []*caReport{r(b, b, b, a, b), r(a, a, b, a, b)}, b, caRenew},
		{"one signs with it and has no certificate of it", []*caReport{r(a, b, b, a, b), r(a, a, b, a, b)}, b, caRenew},
		{"all have renewed", []*caReport{r(b, b, b, a, b), r(b, b, b, a, b), r(b, "", "", a, b)}, b, caForget},
		{"one has forgotten", []*caReport{r(b, b, "", b), r(b, b, b, a, b)}, b, caForget},
		{"one has forgotten all but the key", []*caReport{r(b, b, b, b), r(b, b, "", b)}, b, caForget},
		{"one without a key has not forgotten", []*caReport{r(b, b, "", b), r(b, "", "", a, b)}, b, caForget},
		{"one joined with what was", []*caReport{r(b, b, b, a, b), r(a, a, "", a)}, b, caTrust},
		{"one cannot be asked", []*caReport{r(a, a, b, a, b), nil}, b, caRenew},
		{"done", []*caReport{r(b, b, "", b), r(b, "", "", b)}, "", caNone},
	} {
		v := &caSurvey{reports: tc.reports, errs: []error{errors.New("not asked")}}
		if next := v.next(); next != tc.next || v.step(next) != tc.step {
			t.Errorf("%s: step %q towards %q, want %q towards %q", tc.name, v.step(next), next, tc.step, tc.next)
		}
	}
}

// TestRenewAtStart: a member whose certificate expired while it was off signs a new one before it serves, if it has the CA's key.
// Its own key does not change.
func TestRenewAtStart(t *testing.T) {
	dir, err := datadir.OpenOrCreate(t.TempDir(), datadir.Options{
		Name: "m1", Endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993")}, WorldID: 0x149604, Now: time.Now(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	chain, err := pki.NewKeychain(dir.Keys)
	if err != nil {
		t.Fatal(err)
	}
	a := &Authority{logger: slog.New(slog.DiscardHandler), dir: dir, keychain: chain}
	a.signs.Store(dir.Authority)
	first := chain.Load().Credential.Self()
	step := func(what string, now time.Time, wantNew bool) {
		t.Helper()
		before := chain.Load().Credential.Self()
		if err := a.renewAtStart(now); err != nil {
			t.Fatal(err)
		}
		after := chain.Load().Credential.Self()
		if (after.Serial != before.Serial) != wantNew {
			t.Errorf("%s: serial %v, was %v", what, after.Serial, before.Serial)
		}
		if after.KeyHash != first.KeyHash || after.ID != first.ID || after.Name != first.Name {
			t.Errorf("%s: became %v", what, after)
		}
		if !now.Before(after.NotAfter) && a.signer() != nil {
			t.Errorf("%s: expired since %v", what, after.NotAfter)
		}
	}
	now := time.Now()
	step("fresh", now, false)
	step("old", now.Add(25*24*time.Hour), true)
	expired := now.Add(90 * 24 * time.Hour)
	a.signs.Store(nil)
	step("expired, the CA's key is elsewhere", expired, false)
	a.signs.Store(dir.Authority)
	step("expired", expired, true)
	stored, err := datadir.Read(dir.Path)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := stored.Keys.Credential.Self().Serial, chain.Load().Credential.Self().Serial; got != want {
		t.Errorf("serial %v is on disk, want %v", got, want)
	}
}

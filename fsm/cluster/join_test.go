package cluster

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
)

// TestCheckRejoin: a machine that joins again must use the same name, address and endpoints.
func TestCheckRejoin(t *testing.T) {
	e1, e2 := netip.MustParseAddrPort("192.0.2.1:9993"), netip.MustParseAddrPort("[2001:db8::1]:9993")
	member := fsm.Member{ID: 3, Name: "m3", Address: "192.0.2.1:9995", Endpoints: []netip.AddrPort{e1, e2}, KeyHash: fsm.KeyHash{7}, Status: fsm.StatusDown}
	same := join.Request{Name: "m3", Address: "192.0.2.1:9995", Endpoints: []netip.AddrPort{e2, e1}, KeyHash: fsm.KeyHash{7}}
	for name, row := range map[string]struct {
		change func(*join.Request, *fsm.Member)
		code   join.Code
		hint   string
	}{
		"the same":         {func(*join.Request, *fsm.Member) {}, "", ""},
		"name":             {func(r *join.Request, _ *fsm.Member) { r.Name = "m4" }, join.CodeName, "--name m3"},
		"address":          {func(r *join.Request, _ *fsm.Member) { r.Address = "192.0.2.1:1" }, join.CodeAddress, "--address 192.0.2.1:9995"},
		"endpoints":        {func(r *join.Request, _ *fsm.Member) { r.Endpoints = r.Endpoints[:1] }, join.CodeEndpoint, "--endpoint"},
		"another machine":  {func(r *join.Request, _ *fsm.Member) { r.Name, r.KeyHash = "m4", fsm.KeyHash{8} }, "", ""},
		"never been up":    {func(r *join.Request, m *fsm.Member) { r.Name, m.Status = "m4", fsm.StatusJoining }, "", ""},
		"is up all along":  {func(r *join.Request, m *fsm.Member) { r.Name, m.Status = "m4", fsm.StatusUp }, join.CodeName, "--name m3"},
		"no endpoint left": {func(r *join.Request, _ *fsm.Member) { r.Endpoints = nil }, join.CodeEndpoint, "--endpoint"},
	} {
		r, m := same, member
		row.change(&r, &m)
		got := checkRejoin(&fsm.State{Members: []fsm.Member{m}}, &r)
		switch {
		case got == nil && row.code == "":
		case got == nil || got.Code != row.code || !strings.Contains(got.Fix, row.hint):
			t.Errorf("%s: got %+v, want %q with %q", name, got, row.code, row.hint)
		case got.Final():
			t.Errorf("%s: the machine would throw away the key of a member", name)
		}
	}
}

// A member that other machines cannot dial issues no tokens or certificates. The hint names the setting.
func TestNoTokenForAnAddressThatNobodyCanDial(t *testing.T) {
	everywhere := "[::]:9995"
	nowhere := new(Network)
	nowhere.address.Store(&everywhere)
	for want, n := range map[string]*Network{
		"cluster.listen":  nil,
		"cluster.address": nowhere,
	} {
		_, token := (&JoinHandler{network: n}).CreateToken(t.Context(), admin.TokenRequest{})
		_, operator := (&OperatorAccess{network: n}).CreateOperator(t.Context(), admin.OperatorRequest{})
		for what, err := range map[string]error{"token": token, "operator": operator} {
			if e, ok := errors.AsType[*admin.Error](err); !ok || !strings.Contains(e.Hint, want) {
				t.Errorf("%s: %+v, want a hint with %s", what, err, want)
			}
		}
	}
}

// Machines that join while there is no leader wait for one, but not forever. A final refusal is returned at once.
func TestJoinDuringElection(t *testing.T) {
	for name, row := range map[string]struct {
		refusals []*join.Refusal
		asked    int
		within   time.Duration
		code     join.Code
	}{
		"leader":          {nil, 1, 0, ""},
		"soon a leader":   {[]*join.Refusal{{Code: join.CodeUnavailable}, {Code: join.CodeUnavailable}}, 3, 2 * time.Second, ""},
		"never a leader":  {slices.Repeat([]*join.Refusal{{Code: join.CodeUnavailable}}, 100), 17, 16 * time.Second, join.CodeUnavailable},
		"a used token":    {[]*join.Refusal{{Code: join.CodeTokenUsed}}, 1, 0, join.CodeTokenUsed},
		"leader, refuses": {[]*join.Refusal{{Code: join.CodeUnavailable}, {Code: join.CodeName}}, 2, time.Second, join.CodeName},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, asked, notes := time.Now(), 0, 0
			_, err := untilAvailable(t.Context(), func(string) { notes++ }, func() (*join.Plan, error) {
				if asked++; asked <= len(row.refusals) {
					return nil, row.refusals[asked-1]
				}
				return &join.Plan{}, nil
			})
			if refusal, _ := errors.AsType[*join.Refusal](err); (refusal == nil) != (row.code == "") || refusal != nil && refusal.Code != row.code {
				t.Errorf("%s: %+v, want %q", name, refusal, row.code)
			}
			if took := time.Since(began); asked != row.asked || notes != asked-1 || took != row.within {
				t.Errorf("%s: asked %d times, %d notes, %v; want %d times in %v", name, asked, notes, took, row.asked, row.within)
			}
		})
	}
}

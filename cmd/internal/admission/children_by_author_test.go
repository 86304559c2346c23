package admission

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

var tokenCI = &admin.CredentialName{Kind: admin.CredentialAPIToken, Name: "ci"}

func (r *rig) as(author string) context.Context {
	return admin.WithAttempt(r.tb.Context(), &admin.Attempt{By: author, What: "change"})
}

// applyAs applies a command with an audit record by an author.
func (r *rig) applyAs(author string, c fsm.Command) {
	r.tb.Helper()
	_, request, err := (&fsm.Proposal{Command: c, Audit: &fsm.AuditRecord{By: author}}).Entries()
	r.must(err)
	request.Seen = r.state().RequestsSeen()
	r.log.Must(request)
}

// checkCascade revokes the children of the token ci, and compares what that reports.
func (r *rig) checkCascade(want ...string) {
	r.tb.Helper()
	var got []string
	for _, c := range must(r.RevokeChildren(r.tb.Context(), tokenCI)) {
		outcome := strings.ReplaceAll(c.Command, home.String(), "home")
		if c.Revoked {
			outcome = "revoked"
		}
		got = append(got, c.Kind+": "+outcome)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		r.tb.Errorf("(-want +got):\n%s", diff)
	}
}

func TestCascadeOfAPublicNetwork(t *testing.T) {
	r := newRig(t, network.AuthorsLevel)
	setPublic := func(author string, public bool) {
		r.applyAs(author, &fsm.Network{Set: network.NetworkPublic, To: network.Network{ID: home, Public: public}})
	}
	join := func(a vl1.Address) {
		r.log.Must(fsm.Asked{AskedDevices: network.AskedDevices{{Network: home, Device: vl1.Identity{Address: a}}}})
	}
	setPublic("token ci", true)
	join(1)
	setPublic("token ci", false)
	setPublic("ann", true)
	join(2)
	const named = "authorizations: rootctl network device block home 0000000001"
	r.checkCascade(named)
	if n, _ := r.state().Networks.Network(home); !n.Public {
		t.Error("the cascade has closed a network that an operator has made public")
	}

	setPublic("ann", false)
	setPublic("token ci", true)
	setPublic("ann", true) // a form sends all settings back
	r.checkCascade("public-network: revoked", named)
	join(3)
	if r.isIn(3) {
		t.Error("a device gets in after the cascade")
	}
	r.checkCascade(named)
}

func TestCascadeOfASignInRule(t *testing.T) {
	r := newRig(t, network.AuthorsLevel)
	allow := func(author string, anybody bool, emails ...string) {
		must(r.SetSignInPolicy(r.as(author), &admin.SignInPolicy{Network: home, Anybody: anybody, Emails: emails, ForSeconds: 3600}))
	}
	ann, ben, eve := person("1", "ann@example.net"), person("2", "ben@example.net"), person("3", "eve@example.net")
	allow("zoe", false, ann.Name)
	allow("token ci", true, ann.Name, eve.Name)
	r.must(r.signIn(ann, 1))
	r.must(r.signIn(person("4", "stranger@example.net"), 4))
	allow("token ci", false, ann.Name, eve.Name) // the stranger stays in
	allow("zoe", false, ann.Name, eve.Name, ben.Name)

	r.checkCascade("sign-in-rule: revoked", "sign-ins: rootctl network device block home 0000000004")
	rule := records.SignInPolicies.Get(r.records.Now(), home.String())
	if got := fmt.Sprint(rule.Emails, rule.ForSeconds); got != "[ann@example.net ben@example.net] 3600" {
		t.Errorf("the rule is now %s, want only the entries of the operator", got)
	}

	allow("zoe", false, eve.Name) // an operator adds the same entry again
	r.checkCascade("sign-ins: rootctl network device block home 0000000004")
	r.must(r.signIn(eve, 3))
}

func TestCascadeNamesOtherChanges(t *testing.T) {
	r := newRig(t, network.AuthorsLevel)
	policy := admin.ChangedObject{
		Kind: admin.ObjectNetwork, Action: admin.RecordChanged, Network: home, NetworkName: "home",
		Fields: []admin.FieldChange{{Field: admin.FieldPolicy}},
	}
	r.o.Audit.(*audit).lines = []admin.ChangeRecord{
		{By: "token ci", ID: "1", Details: &admin.ChangeDetails{Objects: []admin.ChangedObject{policy}}},
		{By: "token ci2", ID: "2"},
	}
	r.checkCascade("changes: rootctl audit-log --limit 0 --by 'token ci'")
	detail := must(r.Children(t.Context(), tokenCI))[0].Detail
	if !strings.HasPrefix(detail, "1 ") || !strings.Contains(detail, "home: policy") {
		t.Errorf("got %q, want one change of the policy of home", detail)
	}
}

package changes_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/changes"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const home = recordstest.Home

func changeNetwork(set network.Fields, to network.Network) fsm.Command {
	to.ID = home
	return &fsm.Network{Set: set, To: to}
}

func setPolicy(text string) fsm.Command {
	drop := vl2.AppendRules(nil, []vl2.Rule{{Type: vl2.ActionDrop}})
	return changeNetwork(network.NetworkPolicy|network.NetworkRules|network.NetworkTags, network.Network{Policy: text, Rules: drop})
}

func changeDevice(address vl1.Address, set network.Fields, to network.Device) fsm.Command {
	to.Network, to.Address = home, address
	return fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: set, To: to}}}
}

// newLog returns a log with the network home, which has the device laptop.
func newLog(t *testing.T) *recordstest.Log {
	t.Helper()
	log := recordstest.New(t, fsm.AuditDetailsLevel, home)
	log.Must(changeNetwork(network.NetworkName, network.Network{Name: "home"}))
	log.Must(changeDevice(1, network.DeviceName, network.Device{Name: "laptop"}))
	return log
}

// describe returns the details of some commands.
func describe(log *recordstest.Log, commands ...fsm.Command) *admin.ChangeDetails {
	before := log.View().State()
	for _, c := range commands {
		log.Must(c)
	}
	return changes.Describe(before, log.View().State(), nil)
}

func TestSummaries(t *testing.T) {
	const inHome, laptop = "network home (0000000001000000)", "device laptop (0000000001)"
	forget := network.DeviceChange{Forget: true, To: network.Device{Network: home, Address: 1}}
	for _, c := range []struct {
		command fsm.Command
		want    string
	}{
		{changeNetwork(network.NetworkMTU, network.Network{MTU: 1400}), inHome + ": MTU 2800 → 1400"},
		{setPolicy("a reaches b\n"), inHome + ": policy changed"},
		{
			changeDevice(1, network.DeviceAuthorized, network.Device{Authorized: true}),
			inHome + ", " + laptop + ": state prepared → authorized",
		},
		{
			changeDevice(2, network.DeviceAuthorized, network.Device{Authorized: true}),
			inHome + ", device 0000000002: state none → authorized",
		},
		{fsm.Devices{DeviceChanges: network.DeviceChanges{forget}}, inHome + ", " + laptop + ": removed"},
		{
			&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: home}},
			inHome + ": removed; " + laptop + ": removed",
		},
		{&fsm.Set{Key: "max_peers", Value: "5000"}, "settings: max_peers none → 5000"},
		{&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: 7, Verdict: fsm.AccessDeny}}}, "access rule 0000000007: verdict none → deny"},
	} {
		if got := describe(newLog(t), c.command).Summary(); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
	if got := describe(newLog(t), changeDevice(1, network.DeviceName, network.Device{Name: "laptop"})); got != nil {
		t.Errorf("a command that changes nothing has the details %+v", got)
	}
}

// Rules from a front end have no text, and must be restorable, too.
func TestEarlierRulesCanBeSetAgain(t *testing.T) {
	log := newLog(t)
	tags := []network.Tag{{ID: 7, Name: "team"}}
	rules := vl2.AppendRules(nil, vl2.AcceptAll())
	log.Must(changeNetwork(network.NetworkRules|network.NetworkTags, network.Network{Rules: rules, Tags: tags}))
	const policy = "everybody reaches everybody\n"
	change := describe(log, setPolicy(policy)).RulesOf(home)

	earlier, err := (&admin.Network{Policy: policy}).ParseRulesOrPolicy([]byte(change.Before))
	if err != nil || change.After != policy {
		t.Fatalf("got %+v: %v", change, err)
	}
	if string(vl2.AppendRules(nil, earlier.Rules)) != string(rules) || len(earlier.Tags) != 1 || earlier.Tags[0].Name != "team" {
		t.Errorf("the earlier text %s gives other rules or tags", change.Before)
	}
}

func TestRecordsHaveValuesButNoSecrets(t *testing.T) {
	const secret = "top-secret"
	log := newLog(t)
	tx := records.Begin(log.View().State())
	records.Webhooks.Put(tx, &records.Webhook{
		Key: "chat", Name: "chat", Host: "example.net", Target: records.Sealed(secret),
		Parent: admin.Credential{Kind: admin.CredentialAPIToken, Name: "ci", ID: secret},
	})
	records.APITokens.Put(tx, &records.APIToken{Key: secret, Name: "ci"})
	records.Backups.Put(tx, &records.BackupPolicy{Store: &records.BackupStore{Where: "s3://b", Credentials: records.Sealed(secret)}})
	records.SignInPolicies.Put(tx, &records.Policy{Row: records.RowOf(home), Emails: []string{"a@b", "c@d"}})
	records.Returns.Put(tx, &records.Return{Key: secret})
	tx.Add(changeNetwork(network.NetworkExtra, network.Network{Extra: []byte(`{"authTokens":["` + secret + `"]}`)}))
	commands, err := tx.Commands()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range describe(log, commands...).Objects {
		got = append(got, fmt.Sprintf("%s %s %v", o.Title(), o.Action, o.Fields))
	}
	want := []string{
		"network home (0000000001000000) changed [{fields of other programs   true}]",
		"API token ci added [{name  ci false}]",
		"schedule of backups added [{store.credentials   true} {store.where  s3://b false}]",
		"network home (0000000001000000), sign-in rule added [{emails  a@b, c@d false}]",
		"webhook chat added [{host  example.net false} {name  chat false} {parent  api-token ci false} {target   true}]",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestDetailsFitIntoARecord(t *testing.T) {
	const devices = 3000
	log := newLog(t)
	commands := []fsm.Command{changeNetwork(network.NetworkRulesSource, network.Network{RulesSource: strings.Repeat("#\n", 30_000)})}
	for i := range vl1.Address(devices) {
		commands = append(commands, changeDevice(2+i, network.DeviceAuthorized, network.Device{Authorized: true}))
	}
	many := describe(log, commands...)
	if many.Omitted == 0 || len(many.Objects)+many.Omitted != 1+devices || len(many.RulesOf(home).After) != 60_000 {
		t.Errorf("got %d objects and %d omitted ones, want the whole rules and a count of all devices", len(many.Objects), many.Omitted)
	}
	// JSON has six bytes for this character.
	large := describe(log, changeNetwork(network.NetworkRulesSource, network.Network{RulesSource: strings.Repeat("<", 60_000)}))
	if !large.RulesOf(home).Withheld {
		t.Error("a text that is too large is not marked as withheld")
	}
	for _, details := range []*admin.ChangeDetails{many, large} {
		if encoded, _ := json.Marshal(details); len(encoded) > fsm.MaxAuditDetails {
			t.Errorf("the details have %d bytes", len(encoded))
		}
	}
}

package record

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/transport/vl2"
)

// onlyNetworkOne has one network, created at 5.
func onlyNetworkOne(id vl2.NetworkID) (int64, bool) { return 5, id == 1 }

const networkOne = `{"id":"0000000000000001","created":5}`

// documents are written as feature level 4 writes them, with a field that it does not know.
var documents = []struct {
	name, text string
	want       model
}{
	{"backup", `{"on":true}`, model{"backup ": `0 {"on":true}`}},
	{"certificates", `{"a/b":{"sealed":"AA==","x":1}}`, model{"acme.files a/b": `0 {"sealed":"AA==","x":1}`}},
	{"API tokens", `[{"hash":"ab","name":"ci","x":1}]`, model{"api-tokens ab": `0 {"name":"ci","x":1}`}},
	{"invitations c", `[{"hash":"c0","network":` + networkOne + `,"uses":2}]`, model{"invitations c0": `1 {"uses":2}`}},
	{
		"sign-in",
		`{"provider":{"issuer":"i"},"secret":"AA==","networks":[{"of":` + networkOne + `,"network":"0000000000000001","anybody":true}],` +
			`"roles":[{"group":"g","role":"look"}],"barred":["ann@example.net"]}`,
		model{
			"sign-in.provider ": `0 {"provider":{"issuer":"i"},"secret":"AA=="}`, "sign-in.networks 0000000000000001": `1 {"anybody":true}`,
			"sign-in.roles g": `0 {"group":"g","role":"look"}`, "people.barred ann@example.net": "0 {}",
		},
	},
	{
		"webhooks", `{"hooks":[{"name":"Chat"}],"queue":[{"id":"e"}],"waiting_since":3}`,
		model{"webhooks chat": `0 {"name":"Chat"}`, "webhooks.queue ": `0 {"queue":[{"id":"e"}],"waiting_since":3}`},
	},
}

// The records are part of the log format: a change of these bytes splits a cluster in two.
func TestDocumentsAreSplitAndJoined(t *testing.T) {
	for _, d := range documents {
		records, err := Split(d.name, d.text, onlyNetworkOne)
		s := new(Set).With(records...)
		if diff := cmp.Diff(d.want, modelOf(s)); err != nil || diff != "" {
			t.Errorf("%s: %v (-want +got):\n%s", d.name, err, diff)
		}
		var was, is any
		joined := Join(d.name, s, onlyNetworkOne)
		if json.Unmarshal([]byte(d.text), &was) != nil || json.Unmarshal([]byte(joined), &is) != nil || !reflect.DeepEqual(was, is) {
			t.Errorf("%s is joined as %s", d.name, joined)
		}
		for r := range s.All() {
			if names := DocumentsOf(r.Collection, r.Key); len(names) != 1 || names[0] != d.name {
				t.Errorf("%s %s is said to be in %q, want %q", r.Collection, r.Key, names, d.name)
			}
		}
		if empty := Join(d.name, nil, onlyNetworkOne); empty != "" {
			t.Errorf("%s without records is %q", d.name, empty)
		}
	}
}

func TestDocumentsWithoutRecords(t *testing.T) {
	for why, c := range map[string]struct {
		name, text string
		fails      bool
	}{
		"the network was deleted":       {"invitations c", `[{"hash":"c0","network":{"id":"0000000000000002","created":5}}]`, false},
		"another network has its ID":    {"sign-in", `{"networks":[{"of":{"id":"0000000000000001","created":4}}]}`, false},
		"it belongs to another program": {"notes", `{}`, false},
		"it is cut off":                 {"sign-in", `{"barred":["ann`, true},
		"a part has another type":       {"sign-in", `{"barred":["ann"],"roles":7}`, true},
	} {
		if records, err := Split(c.name, c.text, onlyNetworkOne); len(records) > 0 || (err != nil) != c.fails {
			t.Errorf("%s: %v, %v", why, records, err)
		}
	}
}

// Whatever a document holds, its records survive the way through the next one.
func FuzzSplit(f *testing.F) {
	for _, d := range documents {
		f.Add(d.name, d.text)
	}
	f.Add("API tokens", "[null]")
	f.Add("certificates", `{"a":null}`)
	f.Fuzz(func(t *testing.T, name, text string) {
		records, _ := Split(name, text, onlyNetworkOne)
		s := new(Set).With(records...)
		again, err := Split(name, Join(name, s, onlyNetworkOne), onlyNetworkOne)
		if got := new(Set).With(again...); err != nil || got.Len() != s.Len() {
			t.Errorf("%v became %v: %v", modelOf(s), modelOf(got), err)
		}
	})
}

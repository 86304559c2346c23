package rules_test

import (
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// TestSameRules compares the result with the output of ZeroTier's own compiler.
func TestSameRules(t *testing.T) {
	text, err := os.ReadFile("testdata/office.rules")
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile("testdata/office.json")
	if err != nil {
		t.Fatal(err)
	}
	var want struct {
		Config struct {
			Rules        []vl2.Rule
			Capabilities []struct {
				ID      uint32
				Default bool
				Rules   []vl2.Rule
			}
			Tags []struct {
				ID      uint32
				Default *uint32
			}
		}
	}
	if err := json.Unmarshal(b, &want); err != nil {
		t.Fatal(err)
	}
	p, err := rules.Compile(string(text))
	if err != nil {
		t.Fatal(err)
	}
	same := func(what string, got, want []vl2.Rule) {
		t.Helper()
		if !reflect.DeepEqual(vl2.AppendRules(nil, got), vl2.AppendRules(nil, want)) {
			a, _ := json.Marshal(got)
			b, _ := json.Marshal(want)
			t.Errorf("%s:\n%s\nwant\n%s", what, a, b)
		}
	}
	same("rules", p.Rules, want.Config.Rules)
	if len(p.Capabilities) != len(want.Config.Capabilities) || len(p.Tags) != len(want.Config.Tags) {
		t.Fatalf("%+v", p)
	}
	for _, w := range want.Config.Capabilities {
		for _, c := range p.Capabilities {
			if c.ID == w.ID {
				same(c.Name, c.Rules, w.Rules)
				if c.Default != w.Default {
					t.Errorf("default of %s: %v", c.Name, c.Default)
				}
			}
		}
	}
	for _, w := range want.Config.Tags {
		for _, g := range p.Tags {
			if g.ID == w.ID && (g.HasDefault != (w.Default != nil) || w.Default != nil && g.Default != *w.Default) {
				t.Errorf("default of %s: %d", g.Name, g.Default)
			}
		}
	}
}

func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"drop not ethertype ipv5;":                  `line 1, column 20: "ipv5" is neither a number`,
		"# one\naccept\n\tdport 80\naccept;":        "line 4, column 1: accept begins before accept (line 2) has ended: a semicolon is missing",
		"accept dport;":                             "line 1, column 8: dport needs a value after it",
		"accept dport 90-80;":                       "column 14",
		"allow;":                                    `line 1, column 1: "allow" is not an action (accept, break, drop`,
		"accept to port 80;":                        `"to" is not a match`,
		"accept or dport 80;":                       "or needs a match before it",
		"accept tseq floor 1;":                      `there is no tag "floor"`,
		"tag floor enum 1 first;":                   "tag floor has no id",
		"tag floor id 1 enum 1 drop;":               `"drop" cannot be a name`,
		"tag a id 1; tag b id 1;":                   "has the name or the id of another one",
		"tag a id 1; accept teq a far;":             `tag a has no value "far"`,
		"include ssh":                               "line 1, column 9: there is no macro ssh",
		"macro a($b) accept dport $b; ; include a":  "macro a takes 1 arguments, not 0",
		"macro a include a ; include a":             "macro a includes itself",
		"accept dport $port;":                       "$port is not a parameter",
		"cap admin accept; ;":                       "cap admin has no id",
		"accept ipsrc 10.0.0.1;":                    "a single address ends in /32",
		"redirect laptop;":                          `"laptop" is not the address of a device`,
		strings.Repeat("accept;\n", vl2.MaxRules+1): "line 1025, column 1: this is rule 1025",
	} {
		_, err := rules.Compile(text)
		if e, ok := errors.AsType[*rules.Error](err); !ok || !strings.Contains(err.Error(), want) || e.Line == 0 {
			t.Errorf("%.40q: %v, want %s", text, err, want)
		}
	}
}

func FuzzCompile(f *testing.F) {
	text, _ := os.ReadFile("testdata/office.rules")
	f.Add(string(text))
	f.Add("macro a($b) accept dport $b; ; include a(7) cap x id 1 accept;;")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := rules.Compile(text)
		if err != nil {
			return
		}
		b := vl2.AppendRules(nil, p.Rules)
		if again, err := vl2.DecodeRules(b); err != nil || len(again) != len(p.Rules) || len(p.Places) != len(p.Rules) {
			t.Errorf("%v: %d rules of %d", err, len(again), len(p.Rules))
		}
	})
}

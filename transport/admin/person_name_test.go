package admin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestParsePerson(t *testing.T) {
	const ann = "ann@example.net"
	for text, want := range map[string]string{ // with a leading !, the error has it
		ann: ann, " Ann@Example.NET\t": ann, "\u00a0ann@example.net\u200b": ann, "ann @ example.net": ann, "ann@example.net.": ann,
		"Ann Lee <Ann@example.net>": ann, `"Lee, Ann" <ann@example.net>;`: ann, "Lee, Ann<ann@example.net>": ann, "<ann@example.net>": ann,
		"MAILTO:ann@example.net": ann, "mailto:ann@example.net?cc=ben@example.net": ann, "[ann@example.net](mailto:ann@example.net)": ann,
		`"ann@example.net"`: ann, "'ann@example.net'": ann, "“ann@example.net”": ann, "ann@example.net (Ann)": ann,
		"O'Neil+vpn@example.net": "o'neil+vpn@example.net", ` "Ann  Lee" `: "ann lee", "Lee, Ann": "lee, ann", "Ann @ home too": "ann @ home too",
		"id:AbC (ann@example.net)": "id:AbC (ann@example.net)", " ": "",
		"a@x, b@x": "!2 addresses (a@x, b@x)", "a@x b@x": "!2 addresses", "A <a@x>; B <b@x>": "!2 addresses", "a@x/b@x": "!2 addresses",
	} {
		got, err := admin.ParsePerson(text)
		if why, isRefused := strings.CutPrefix(want, "!"); isRefused {
			if !strings.Contains(fmt.Sprint(err), why) {
				t.Errorf("%q: got %q and %v, want an error with %q", text, got, err, why)
			}
			continue
		}
		if again, _ := admin.ParsePerson(got); err != nil || got != want || again != got {
			t.Errorf("%q: got %q, then %q, and %v; want %q", text, got, again, err, want)
		}
	}
}

func TestSearchByOwner(t *testing.T) {
	for _, c := range []struct {
		stored, typed  string
		selects, equal bool
	}{
		{"ann <ann@x>", "ANN@x", true, true},
		{"ann@x", "mailto:ann@x", true, true},
		{"ann@x, ben@x", "ben@x", true, false},
		{"joann@x", "ann@x", false, false},
		{"id:a (ann@x)", "ann@x", false, false},
		{"", "ann@x", false, false},
	} {
		selects, equal := (&admin.DeviceSearch{Owner: c.typed}).SelectsOwner(c.stored), admin.IsSameOwner(c.stored, c.typed)
		if selects != c.selects || equal != c.equal {
			t.Errorf("%+v: selects %v, equal %v", c, selects, equal)
		}
	}
}

func TestFindTags(t *testing.T) {
	n := &admin.Network{Tags: []admin.NetworkTag{
		{ID: 1, Name: "role", Values: []admin.TagValue{{Name: "staff", Value: 1}, {Name: "guest", Value: 2}, {Name: "lab", Value: 3}}},
		{ID: 2, Name: "may", Values: []admin.TagValue{{Name: "print", Value: 1, Flag: true}, {Name: "scan", Value: 2, Flag: true}}},
		{ID: 3, Name: "site", Values: []admin.TagValue{{Name: "lab", Value: 1}}},
	}}
	for text, want := range map[string]string{
		"Staff": "[{1 1}]", "staff print scan": "[{1 1} {2 3}]", "role=guest scan": "[{1 2} {2 2}]", "may=print,scan": "[{2 3}]",
		"staff guest": "is not a flag", "role=staff,guest": "is not a flag", "lab": "several tags", "stuff": "did you mean staff",
		"role=stuff": "has no value", "7=1": "has no tag 7",
	} {
		tags, err := n.FindTags(admin.SplitTags(text))
		if got := fmt.Sprint(tags, err); !strings.Contains(got, want) || (err == nil) != (want[0] == '[') {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

package admin_test

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

func TestMatchNetwork(t *testing.T) {
	var all []admin.Network
	for id, name := range map[vl2.NetworkID]string{
		0xdb00000000100000: "office", 0xdb00000000200000: "Office", 0xdb00000000300000: "db000000001",
		0xdb00000000400000: "db", 0xdb00000000500000: "Home",
	} {
		all = append(all, admin.Network{ID: id, Name: name})
	}
	for text, want := range map[string]string{
		"home":             "chose db00000000500000",
		"db":               "chose db00000000400000", // it is the prefix of all IDs, too
		"db000000002":      "chose db00000000200000",
		"DB00000000100000": "chose db00000000100000",
		"office":           "chose db00000000100000",
		"Office":           "chose db00000000200000",
		"OFFICE":           "fits 2 networks",
		"db000000001":      "fits 2 networks",
		"db0":              "beginning of 5 network IDs",
		"":                 "there is no network",
	} {
		var got string
		if n, err := admin.MatchNetwork(all, text); err != nil {
			got = err.Error()
		} else {
			got = "chose " + n.ID.String()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

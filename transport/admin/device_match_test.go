package admin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func TestMatchDevice(t *testing.T) {
	var known []admin.Device
	for a, name := range map[vl1.Address]string{
		0xdb00000001: "", 0xaa00000002: "DB", 0xaa00000003: "2024000117", 0xaa00000004: "nas", 0xaa00000005: "NAS", 0xaa00000006: "aa00000005",
	} {
		known = append(known, admin.Device{Address: a, Name: name})
	}
	for text, want := range map[string]string{
		"db": "aa00000002 <nil>", "DB0": "db00000001 <nil>", "2024000117": "aa00000003 <nil>", "nas": "aa00000004 <nil>",
		"BB00000001\r": "bb00000001 <nil>", "Nas": "2 devices match", "aa": "5 devices match", "": "empty", " ": "empty", "cc": "no device",
		"aa00000005": "the name of device aa00000006",
	} {
		if got := fmt.Sprint(admin.MatchDevice(known, text)); !strings.Contains(got, want) {
			t.Errorf("MatchDevice(%q) = %s, want %s", text, got, want)
		}
	}
}

func TestSplitLists(t *testing.T) {
	for got, want := range map[string]string{
		strings.Join(admin.SplitList("a  via\tb, c;\r\n", "", "d"), "|"): "a via b|c|d",
		strings.Join(admin.SplitWords("\ufeffa b,c\n", "d"), "|"):        "a|b|c|d",
		strings.Join(admin.SplitTags("may=a, b,team=c d=1", "e=2"), "|"): "may=a,b|team=c|d=1|e=2",
	} {
		if got != want {
			t.Errorf("split into %s, want %s", got, want)
		}
	}
}

package upgrade

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

func TestWhatAnswersSayAboutARoot(t *testing.T) {
	member := func(name, trouble string) answer {
		return answer{standing: &standing{Member: name, Members: 2, Version: "1.0", Trouble: trouble}, connected: true}
	}
	for name, c := range map[string]struct {
		answers  []answer
		thorough bool
		want     string
	}{
		"all members":           {[]answer{member("a", ""), member("b", "")}, true, "runs 1.0 and is healthy"},
		"one at two endpoints":  {[]answer{member("a", ""), member("a", ""), {}}, true, "only 1 of its 2 servers answer"},
		"a sample":              {[]answer{member("a", "")}, false, "and is healthy"},
		"the first has trouble": {[]answer{member("a", "it is slow"), member("b", "")}, true, "it is slow"},
		"the last has trouble":  {[]answer{member("a", ""), member("b", "it is slow")}, true, "it is slow"},
		"a zerotier-one":        {[]answer{{connected: true}, {}}, true, "does not report its version"},
		"dead":                  {[]answer{{}, {}}, true, "does not answer"},
	} {
		if got := summarize(vl1.Root{}, c.answers, c.thorough).String(); !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: got %q, want it to end with %q", name, got, c.want)
		}
	}
}

func TestOnlyPublishedEndpointsAreProbed(t *testing.T) {
	at := netip.MustParseAddrPort
	root := vl1.Root{Endpoints: []netip.AddrPort{at("192.0.2.1:9993"), at("192.0.2.2:9993")}}
	if got := publishedOf(root, []netip.AddrPort{at("10.0.0.1:53"), at("192.0.2.2:9993")}); !slices.Equal(got, root.Endpoints[1:]) {
		t.Errorf("got %v", got)
	}
}

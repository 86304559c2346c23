package names

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"
	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
)

func TestCheckRecords(t *testing.T) {
	stored := []string{"www CNAME one", "www CNAME two", "nas A 10.1.0.7", "nas.home.zt A 10.1.0.7", "old CNAME example.com", "wrong"}
	chain := "a0 CNAME end"
	for i := range maxChain - 2 {
		chain += fmt.Sprintf("|a%d CNAME a%d", i+1, i)
	}
	for added, want := range map[string]string{
		"nas A 10.1.0.8|nas TXT a; b":             "",
		"p CNAME printer.office|db.eu A 10.1.0.9": "",
		"out CNAME example.com.":                  "",
		"box A 10.1.0.9 ; the old one":            "",
		`@ CAA 0 issue "ca.example; a=b"`:         "",
		chain:                                     "",
		chain + "|a7 CNAME a6":                    "more than 7 aliases",
		"www CNAME three":                         `remove "www CNAME one" first`,
		"www.home.zt TXT hello":                   `remove "www CNAME one" first`,
		"nas CNAME box":                           `remove "nas A 10.1.0.7" first`,
		"NAS 5 A 10.1.0.7":                        "already exists",
		"self CNAME self.home.zt":                 "back to itself",
		"one CNAME www":                           "back to itself",
		"out CNAME example.com":                   `final dot for a name outside the network, or else example.com.home.zt`,
		"@ MX 10 mail.example.de":                 "final dot",
		"www.example.com A 10.1.0.9":              "not in the domain home.zt",
		"files.office.zt A 10.1.0.9":              "not in the domain home.zt",
		"box CNAME 10.1.0.9":                      "10.1.0.9 is an address",
		"@ MX 10 10.1.0.9.":                       "10.1.0.9 is an address",
		"10.1.0.9 PTR box":                        "9.0.1.10.in-addr.arpa.",
		"*.0.1.10.in-addr.arpa. PTR box":          "not the reverse name",
		"@ CAA 0 issue ca.example; a=b":           `"; a=b" would be a comment`,
		`@ TXT "v=DMARC1"; p=none`:                "would be a comment",
		`@ TXT say "hi" ; twice`:                  "would be a comment",
		"@ TXT “hello”":                           "plain double quotes",
		"@ TXT 'hello'":                           "plain double quotes",
		"box A":                                   "zone file",
		"box A ; 10.1.0.9":                        "zone file",
		"box CNAME ;":                             "zone file",
	} {
		err := CheckRecords("home.zt", append(strings.Split(added, "|"), stored...), stored)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("CheckRecords(%q) = %v, want %q", added, err, want)
		}
	}
}

// TestTextIsAnsweredAsWritten: a text has the same bytes with and without quotes, whichever way its name is written.
func TestTextIsAnsweredAsWritten(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`[a-z=;$@][a-z0-9=;:/+()' @$-]{0,300}[a-z;)]`).Draw(t, "text")
		name := rapid.SampledFrom([]string{"k", "K.home.zt", "k.home.zt.", "k 300 IN"}).Draw(t, "name")
		line := fmt.Sprintf(rapid.SampledFrom([]string{"%s TXT %s", `%s TXT "%s"`}).Draw(t, "form"), name, text)
		if err := CheckRecords("home.zt", []string{line}, nil); err != nil {
			t.Fatal(err)
		}
		rr, _ := ParseRecord("home.zt", line)
		if got := strings.Join(rr.(*dns.TXT).Txt, ""); got != text || rr.Header().Name != "k.home.zt." {
			t.Fatalf("%q is %s", line, rr)
		}
	})
}

func TestRecordWarnings(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home"}, "laptop")
	server := []network.Service{{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}}}
	var records []string
	for _, step := range []struct{ record, domain, want string }{
		{"www CNAME laptop.home.zt", "", ""},
		{"ns CNAME dns", "", ""},
		{"@ MX 10 mail.example.com.", "", ""},
		{"tv CNAME lapotp", "", "leads to lapotp.home.zt, which does not exist"},
		{"out CNAME example.com.", "", "until the DNS service has a resolver"},
		{"nas A 10.1.0.7", "corp.example", `record "www CNAME laptop.home.zt" names the old domain home.zt`},
	} {
		before := c.names.view.State().Networks
		records = append(records, step.record)
		c.apply(&fsm.Network{
			Set: network.NetworkServices | network.NetworkRecords | network.NetworkDNS,
			To:  network.Network{ID: home, Services: server, Records: slices.Clone(records), DNSDomain: step.domain},
		})
		got := NetworkConflicts(before, c.names.view.State().Networks, home)
		if len(got) != min(len(step.want), 1) || !strings.Contains(strings.Join(got, ""), step.want) {
			t.Errorf("%s: warnings %q, want %q", step.record, got, step.want)
		}
	}
}

package names

import (
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
)

func TestParseRecord(t *testing.T) {
	for line, want := range map[string]string{
		"www CNAME laptop":                     "www.home.zt. 60 IN CNAME laptop.home.zt.",
		"  nas 300 IN A 192.168.1.5 ; the old": "nas.home.zt. 300 IN A 192.168.1.5",
		"@ MX 10 mail":                         "home.zt. 60 IN MX 10 mail.home.zt.",
		"*.dev A 10.1.0.9":                     "*.dev.home.zt. 60 IN A 10.1.0.9",
		"_http._tcp SRV 0 0 80 web":            "_http._tcp.home.zt. 60 IN SRV 0 0 80 web.home.zt.",
		`note TXT "a b" c`:                     `note.home.zt. 60 IN TXT "a b" "c"`,
		"WWW.home.zt. CNAME example.com.":      "www.home.zt. 60 IN CNAME example.com.",
		"büro A 10.1.0.9":                      "xn--bro-hoa.home.zt. 60 IN A 10.1.0.9",
		"tür CNAME Büro":                       "xn--tr-xka.home.zt. 60 IN CNAME xn--bro-hoa.home.zt.",
		"5.1.168.192.in-addr.arpa. PTR nas":    "5.1.168.192.in-addr.arpa. 60 IN PTR nas.home.zt.",
		"web HTTPS 1 . alpn=h2":                `web.home.zt. 60 IN HTTPS 1 . alpn="h2"`,

		"files.home.zt A 10.1.0.9":          "files.home.zt. 60 IN A 10.1.0.9",
		"www.Home.ZT CNAME box.home.zt":     "www.home.zt. 60 IN CNAME box.home.zt.",
		"home.zt MX 10 home.zt":             "home.zt. 60 IN MX 10 home.zt.",
		"@ MX 0 .":                          "home.zt. 60 IN MX 0 .",
		"www CNAME @":                       "www.home.zt. 60 IN CNAME home.zt.",
		"myhome.zt A 10.1.0.9":              "myhome.zt.home.zt. 60 IN A 10.1.0.9",
		"a.home.zt.home.zt. A 10.1.0.9":     "a.home.zt.home.zt. 60 IN A 10.1.0.9",
		"web HTTPS 1 box.home.zt":           "web.home.zt. 60 IN HTTPS 1 box.home.zt.",
		"5.1.168.192.in-addr.arpa PTR nas":  "5.1.168.192.in-addr.arpa. 60 IN PTR nas.home.zt.",
		"_dmarc TXT v=DMARC1; p=none":       `_dmarc.home.zt. 60 IN TXT "v=DMARC1; p=none"`,
		"@ 300 in txt v=spf1 -all":          `home.zt. 300 IN TXT "v=spf1 -all"`,
		`@ TXT "a; b" ; a comment`:          `home.zt. 60 IN TXT "a; b"`,
		"txt TXT txt (1)":                   `txt.home.zt. 60 IN TXT "txt (1)"`,
		"k TXT " + strings.Repeat("x", 256): `k.home.zt. 60 IN TXT "` + strings.Repeat("x", 255) + `" "x"`,

		"home.zt CNAME laptop":                "cannot be an alias",
		`www CNAME "laptop"`:                  "write it as in a zone file",
		"'www' CNAME laptop":                  "not a name",
		"www CNAME 'laptop'":                  "not a name",
		"":                                    "it is empty",
		"; nothing":                           "it is empty",
		"www":                                 "write it as in a zone file",
		"www 10.0.0.1":                        "write it as in a zone file",
		"www A laptop":                        "write it as in a zone file",
		"www A 10.0.0.1 10.0.0.2":             "write it as in a zone file",
		"www TXT (":                           "write it as in a zone file",
		"$INCLUDE /etc/passwd":                "not supported",
		"$GENERATE 1-65535 x$ A 10.0.0.1":     "not supported",
		"@ CNAME laptop":                      "cannot be an alias",
		"@ SOA a b 1 2 3 4 5":                 "type SOA is not supported",
		"lab NS ns.lab":                       "type NS is not supported",
		"www.example.com. A 10.0.0.1":         "not in the domain home.zt.",
		"5.1.168.192.in-addr.arpa. A 1.2.3.4": "only have PTR",
		"www CH A 10.0.0.1":                   "only class IN",
		"a.*.b A 10.0.0.1":                    "first label",
		"a A 10.0.0.1\nb A 10.0.0.2":          "text after the record",
	} {
		rr, err := ParseRecord("home.zt", line)
		got := ""
		if err == nil {
			got = strings.ReplaceAll(rr.String(), "\t", " ")
		} else if !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", line, err, want)
			continue
		} else {
			got = want
		}
		if got != want {
			t.Errorf("%q: %s, want %s", line, got, want)
		}
	}
}

// TestRecords: the operator's records are served along with the names of devices, and take precedence.
func TestRecords(t *testing.T) {
	c := newCluster(t)
	c.lan(network.Network{ID: home, Name: "home", Records: []string{
		"@ A 10.1.0.80", "@ MX 10 mail", "@ TXT hello",
		"www CNAME Laptop", "alias CNAME www", "gone CNAME nobody", "out CNAME example.com.", "loop CNAME pool", "pool CNAME loop",
		"nas A 192.168.1.5", "nas MX 5 mail", "laptop TXT mine",
		"* A 10.1.0.99", "*.apps CNAME laptop", "*.laptop A 10.1.0.98",
		"_http._tcp SRV 0 0 80 laptop", "deep.under A 10.1.0.97",
		"5.1.168.192.in-addr.arpa. PTR router", "8.8.8.8.in-addr.arpa. PTR google",
		"this is wrong",
	}}, "laptop", "nas", "x.lab")
	server := c.serve(home)
	for _, q := range []struct {
		name string
		kind uint16
		want string
	}{
		{"home.zt.", dns.TypeA, "A 10.1.0.80"},
		{"home.zt.", dns.TypeMX, "MX 10 mail.home.zt."},
		{"home.zt.", dns.TypeTXT, `TXT "hello"`},
		{"www.home.zt.", dns.TypeA, "A 10.1.0.1, CNAME laptop.home.zt."},
		{"www.home.zt.", dns.TypeCNAME, "CNAME laptop.home.zt."},
		{"alias.home.zt.", dns.TypeA, "A 10.1.0.1, CNAME laptop.home.zt., CNAME www.home.zt."},
		{"gone.home.zt.", dns.TypeA, "A 10.1.0.99, CNAME nobody.home.zt."},
		{"out.home.zt.", dns.TypeA, "CNAME example.com."},
		{"loop.home.zt.", dns.TypeA, "SERVFAIL"},
		{"nas.home.zt.", dns.TypeA, "A 192.168.1.5"},
		{"nas.home.zt.", dns.TypeAAAA, "AAAA fd00:1::2"},
		{"nas.home.zt.", dns.TypeMX, "MX 5 mail.home.zt."},
		{"laptop.home.zt.", dns.TypeA, "A 10.1.0.1"},
		{"laptop.home.zt.", dns.TypeTXT, `TXT "mine"`},
		{"what.ever.home.zt.", dns.TypeA, "A 10.1.0.99"},
		{"what.ever.home.zt.", dns.TypeAAAA, "NODATA"},
		{"git.apps.home.zt.", dns.TypeA, "A 10.1.0.1, CNAME laptop.home.zt."},
		{"git.laptop.home.zt.", dns.TypeA, "A 10.1.0.98"},
		{"git.nas.home.zt.", dns.TypeA, "NXDOMAIN"},
		{"_tcp.home.zt.", dns.TypeA, "NODATA"},
		{"_udp.home.zt.", dns.TypeSRV, "NODATA"},
		{"_http._tcp.home.zt.", dns.TypeSRV, "SRV 0 0 80 laptop.home.zt."},
		{"under.home.zt.", dns.TypeA, "NODATA"},
		{"lab.home.zt.", dns.TypeA, "NODATA"},
		{"y.lab.home.zt.", dns.TypeA, "NXDOMAIN"},
		{"5.1.168.192.in-addr.arpa.", dns.TypePTR, "PTR router.home.zt."},
		{"8.8.8.8.in-addr.arpa.", dns.TypePTR, "PTR google.home.zt."},
		{"1.0.1.10.in-addr.arpa.", dns.TypePTR, "PTR laptop.home.zt."},
		{"2.0.1.10.in-addr.arpa.", dns.TypePTR, "PTR 0000000002.home.zt."},
		{"laptop.", dns.TypeA, "A 10.1.0.1"},
		{"www.", dns.TypeA, "A 10.1.0.1, CNAME laptop.home.zt."},
		{"nobody.", dns.TypeA, "REFUSED"},
		{"com.", dns.TypeNS, "REFUSED"},
	} {
		for range 2 { // answers are copies of the records
			if got := text(ask(t, server, q.name, q.kind)); got != q.want {
				t.Errorf("%s %s: %s, want %s", q.name, dns.TypeToString[q.kind], got, q.want)
			}
		}
	}
	c.apply(&fsm.Network{Op: network.NetworkSet, Set: network.NetworkRecords, To: network.Network{ID: home}})
	if got := text(ask(t, server, "nas.home.zt.", dns.TypeA)); got != "A 10.1.0.2" {
		t.Errorf("without records, nas is %s", got)
	}
}

// FuzzParseRecord: a line is either refused, or gives a record that survives packing and unpacking.
func FuzzParseRecord(f *testing.F) {
	for _, s := range []string{"www CNAME laptop", "@ MX 10 mail", `a TXT "x`, "a LOC 1 N 1 E 1m", "a HTTPS 1 . alpn=h2", `\000 A 1.2.3.4`, "a TYPE65280 \\# 1 00", "a 1w A 1.2.3.4", "a APL 1:1.2.3.4/8"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		rr, err := ParseRecord("home.zt", s)
		if refused := CheckRecords("home.zt", []string{s}, nil); err != nil {
			if refused == nil {
				t.Errorf("%q is accepted, but not served: %v", s, err)
			}
			return
		}
		b := make([]byte, dns.MaxMsgSize)
		n, err := dns.PackRR(rr, b, 0, nil, false)
		if err != nil {
			t.Fatalf("%q is %s: %v", s, rr, err)
		}
		if again, _, err := dns.UnpackRR(b[:n], 0); err != nil || again.Header().Rrtype != rr.Header().Rrtype || again.Header().Name != rr.Header().Name {
			t.Errorf("%q is %s, and that is %v: %v", s, rr, again, err)
		}
	})
}

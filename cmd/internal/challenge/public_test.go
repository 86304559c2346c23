package challenge

import (
	"net/http"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

func TestPublicAnswers(t *testing.T) {
	m := newMember(t)
	m.send(nas, "/update", "nas", 1, http.StatusOK)
	m.must(m.allow(laptop, "*.apps", true))
	const noWildcard = `0 issuewild ";"`
	for _, c := range []struct {
		name  string
		kind  uint16
		rcode int
		want  string // the end of the only record; "": none
	}{
		{"_ACME-challenge.nas.HOME.example.com", dns.TypeTXT, dns.RcodeSuccess, valueOf(1) + `"`},
		{"_acme-challenge.nas." + domain, dns.TypeANY, dns.RcodeSuccess, ""},
		{"_acme-challenge.na." + domain, dns.TypeTXT, dns.RcodeSuccess, ""},
		{"nas." + domain, dns.TypeTXT, dns.RcodeSuccess, ""},
		{"nas." + domain, dns.TypeA, dns.RcodeSuccess, ""},
		{"nobody." + domain, dns.TypeA, dns.RcodeSuccess, ""},
		{"nas." + domain, dns.TypeSOA, dns.RcodeSuccess, ""},
		{domain, dns.TypeSOA, dns.RcodeSuccess, " 86400 0"},
		{domain, dns.TypeNS, dns.RcodeSuccess, "rootd-ns.example.com."},
		{"nas." + domain, dns.TypeCAA, dns.RcodeSuccess, noWildcard},
		{"nobody." + domain, dns.TypeCAA, dns.RcodeSuccess, noWildcard},
		{"apps." + domain, dns.TypeCAA, dns.RcodeSuccess, ""},
		{domain, dns.TypeCAA, dns.RcodeSuccess, ""},
		{domain, dns.TypeAXFR, dns.RcodeRefused, ""},
		{"example.com", dns.TypeA, dns.RcodeRefused, ""},
		{"my" + domain, dns.TypeSOA, dns.RcodeRefused, ""},
		{"office.example.com", dns.TypeSOA, dns.RcodeRefused, ""},
	} {
		r := m.ask(c.name, c.kind)
		isRight := len(r.Answer) == 0 && c.want == ""
		if len(r.Answer) == 1 && c.want != "" {
			isRight = strings.HasSuffix(r.Answer[0].String(), c.want)
		}
		isServed := c.rcode == dns.RcodeSuccess
		hasSOA := len(r.Ns) == 1 && r.Ns[0].Header().Name == domain+"."
		if !isRight || r.Rcode != c.rcode || r.Authoritative != isServed || r.RecursionAvailable || hasSOA != (isServed && c.want == "") {
			t.Errorf("%s %s:\n%v", c.name, dns.Type(c.kind), r)
		}
	}
}

func TestMemberCatchesUpFirst(t *testing.T) {
	m := newMember(t)
	m.log.onSync = func() { m.must(m.publish(t.Context(), home, nas, "nas."+domain, valueOf(1))) }
	m.checkPublic("nas."+domain, 1)

	m.log.isCutOff.Store(true)
	for kind, name := range map[uint16]string{dns.TypeTXT: challengeLabel + "nas." + domain, dns.TypeCAA: "nas." + domain} {
		if r := m.ask(name, kind); r.Rcode != dns.RcodeServerFailure || len(r.Answer) > 0 {
			t.Errorf("a member that is cut off answers:\n%v", r)
		}
	}
	m.send(nas, "/update", "nas", 2, http.StatusServiceUnavailable)
}

// FuzzDatagram: no answer is more than three times as large as its query, and each is whole or marked as truncated.
func FuzzDatagram(f *testing.F) {
	m := newMember(f)
	for value := range maxValues {
		m.send(nas, "/update", "nas", value, http.StatusOK)
	}
	for _, name := range []string{".", domain + ".", `a\.` + domain + ".", challengeLabel + "nas." + domain + "."} {
		for _, kind := range []uint16{dns.TypeTXT, dns.TypeSOA, dns.TypeNS, dns.TypeCAA, dns.TypeANY} {
			q := new(dns.Msg).SetQuestion(name, kind)
			plain, _ := q.Pack()
			large, _ := q.SetEdns0(4096, true).Pack()
			f.Add(plain)
			f.Add(large)
		}
	}
	f.Fuzz(func(t *testing.T, query []byte) {
		q := parseQuery(query)
		if q == nil {
			return
		}
		whole, sent := m.answer(t.Context(), q), new(dns.Msg)
		b := packDatagram(q, whole, len(query))
		if len(b) > 3*len(query) {
			t.Fatalf("%d bytes for %d", len(b), len(query))
		}
		if b != nil && (sent.Unpack(b) != nil || (!sent.Truncated && len(sent.Answer) != len(whole.Answer))) {
			t.Fatalf("sent %v\nfor %v", sent, whole)
		}
	})
}

package portal

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func TestIPhoneSupport(t *testing.T) {
	earth, private := &vl1.World{ID: vl1.WorldIDEarth}, &vl1.World{ID: 7}
	for _, c := range []struct {
		upstream                 *vl1.World
		answers, hasOffer, works bool
		text                     string
	}{
		{text: "learns of those roots from it. If you accept ZeroTier's terms, turn their roots on: rootctl upstream set"},
		{hasOffer: true, text: "own roots. If you accept ZeroTier's terms, turn their roots on: rootctl upstream set"},
		{upstream: earth, text: "no root of the upstream answers: rootctl upstream status"},
		{upstream: earth, answers: true, works: true, text: "can use this invitation, through ZeroTier's roots"},
		{upstream: private, answers: true, works: true, text: "which is not ZeroTier's"},
	} {
		if got := iPhoneSupport(c.upstream, c.answers, c.hasOffer); got.Works != c.works || !strings.HasSuffix(got.String(), c.text) {
			t.Errorf("%+v: got %t, %s", c, got.Works, got)
		}
	}
}

func TestAdviceOnDNS(t *testing.T) {
	service, pihole := netip.MustParseAddr("10.1.0.1"), netip.MustParseAddr("10.1.0.53")
	for _, c := range []struct {
		name   string
		change func(*admin.Network)
		want   dnsAdvice
		note   string
	}{
		{"a new network", func(*admin.Network) {}, dnsComplete, ""},
		{"a network from before", func(n *admin.Network) { n.SystemResolvers = false }, dnsOwnNames, " names --resolver system"},
		{"a public network", func(n *admin.Network) { n.Public = true }, dnsOwnNames, " names --resolver 9.9.9.9"},
		{"a resolver only for a suffix", func(n *admin.Network) {
			n.SystemResolvers, n.SuffixResolvers = false, []admin.SuffixResolver{{Suffix: "corp.test", Address: netip.AddrPortFrom(pihole, 53)}}
		}, dnsOwnNames, "--resolver system --resolver corp.test=10.1.0.53:53"},
		{"rules that drop all", func(n *admin.Network) { n.Rules[0].Type = vl2.ActionDrop }, dnsForbidden, "from the service names"},
		{"the operator's own server", func(n *admin.Network) { n.SystemResolvers, n.DNS.Servers[0] = false, pihole }, dnsComplete, ""},
		{"no DNS", func(n *admin.Network) { n.DNS.Servers = nil }, dnsNone, ""},
	} {
		n := &admin.Network{ID: 1, SystemResolvers: true, Rules: []vl2.Rule{{Type: vl2.ActionAccept}}}
		n.DNS.Servers = []netip.Addr{service}
		n.Services = []admin.NetworkService{{Name: "names", DNS: true, Addresses: []netip.Addr{service}}}
		c.change(n)
		got := adviseDNS(n, admin.Device{}, 2)
		if note := strings.Join(androidNotes(n, got), ""); got != c.want || !strings.HasSuffix(note, c.note) || (note == "") != (c.note == "") {
			t.Errorf("%s: got %s, with the note %q", c.name, got, note)
		}
	}
}

func render(t *testing.T, name string, data any) string {
	t.Helper()
	var page strings.Builder
	if err := templates.ExecuteTemplate(&page, name, data); err != nil {
		t.Fatal(err)
	}
	return page.String()
}

// TestPagesLeadNoPhoneIntoATrap checks the invitation and the sign-in, which share their steps.
func TestPagesLeadNoPhoneIntoATrap(t *testing.T) {
	ios, android := systems[3], systems[4]
	const useDNS, keepDNS, form, mobile, cannot = "Network DNS", "No DNS", `name="device"`, "mobile data", "cannot join yet"
	for _, c := range []struct {
		system      system
		hasUpstream bool
		dns         dnsAdvice
		want        string
	}{
		{ios, false, dnsComplete, cannot},
		{ios, true, dnsComplete, form + useDNS},
		{ios, true, dnsOwnNames, form + useDNS},
		{ios, true, dnsForbidden, form},
		{android, false, dnsComplete, form + mobile + useDNS},
		{android, true, dnsOwnNames, form + mobile + keepDNS},
		{android, true, dnsForbidden, form + mobile + keepDNS},
		{android, true, dnsNone, form + mobile},
	} {
		steps := &phoneSteps{System: c.system, HasUpstream: c.hasUpstream, Networks: []joinedNetwork{{namedNetwork{1, "home"}, "link", c.dns}}}
		for _, page := range []string{render(t, "phone.html", steps), render(t, "invitation.html", &invitationSteps{phoneSteps: steps})} {
			for _, part := range []string{useDNS, keepDNS, form, mobile, cannot} {
				if has := strings.Contains(page, part); has != strings.Contains(c.want, part) {
					t.Errorf("%s, upstream %t, DNS %s: the page has %q: %t", c.system.Name, c.hasUpstream, c.dns, part, has)
				}
			}
		}
	}
}

func TestEachStageHasItsPage(t *testing.T) {
	for stage, want := range map[controller.ArrivalStage]string{
		controller.ArrivalSilent: "does not answer the server", controller.ArrivalNoAddress: "no IP address",
		controller.ArrivalAddressUnused: "at its IP address", controller.ArrivalForbidden: "the rules of the network",
		controller.ArrivalOthersOffline: "are offline", controller.ArrivalUnreached: "do not arrive",
		controller.ArrivalAlone: "first device", controller.ArrivalAnswers: "was not tested", controller.ArrivalUntested: "cannot test",
		controller.ArrivalReached: "has exchanged test packets",
	} {
		data := progress{Stage: stage, Finding: "the name of another device", IsSettled: true, Authorized: true}
		page := render(t, map[bool]string{true: "arrived.html", false: "progress.html"}[data.IsIn()], data)
		if !strings.Contains(page, want) || strings.Contains(page, data.Finding) {
			t.Errorf("%s: want %q, and not the finding:\n%s", stage, want, page)
		}
	}
}

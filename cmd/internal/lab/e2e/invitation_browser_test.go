//go:build !quick

package e2e_test

import (
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// browserAgents are the browsers of the systems for which the page of an invitation has steps.
var browserAgents = map[string]string{
	"windows": "Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/140.0",
	"macos":   "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) Safari/605.1.15",
	"linux":   "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Firefox/140.0",
	"ios":     "Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) Safari/604.1",
	"android": "Mozilla/5.0 (Linux; Android 10; K) Chrome/140.0 Mobile",
}

// openAs opens a page with the browser of a system, and checks its steps and the links into the app.
func (b *tab) openAs(system, link, name, steps, appLinks string) {
	b.Helper()
	agent := emulation.SetUserAgentOverrideParams{UserAgent: browserAgents[system]}
	if _, err := chromedp.Call(b.ctx, emulation.SetUserAgentOverride, agent); err != nil {
		b.Fatal(err)
	}
	b.do(chromedp.Navigate(link))
	if got := b.evaluate(`[...document.querySelectorAll("h2")].map(h => h.innerText.split(" ")[0]).join(" ")`); got != steps {
		b.Errorf("%s, %s: the steps begin with %q, want %q", system, name, got, steps)
	}
	const listLinks = `[...document.links].filter(a => a.host == "joinzt.com")
		.map(a => a.pathname + (new URL(a).searchParams.get("nwid") ?? ""))`
	if got := b.evaluate(listLinks + `.join(" ")`); got != appLinks {
		b.Errorf("%s, %s: the links into the app are %q, want %q", system, name, got, appLinks)
	}
	b.inspect(system + "-" + name)
}

// TestInvitationInBrowser opens the page for each system, without and with an upstream, and follows phones to the end.
func TestInvitationInBrowser(t *testing.T) {
	t.Parallel()
	s, foreign := newSite(t, 1), newSite(t, 1)
	invitation, _ := s.invite("--uses", "9")
	b := newInspectingTab(t, chromedp.IgnoreCertErrors)
	join := "/addnetwork" + s.home.String()
	openOnComputers := func(name string) {
		for _, system := range []string{"windows", "macos", "linux"} {
			b.openAs(system, invitation.Link, name, "Install Open Run Wait", "")
		}
	}

	openOnComputers("own-planet")
	b.openAs("ios", invitation.Link, "own-planet", "An", "")
	b.shows("cannot join yet", "rootctl upstream set")
	b.openAs("android", invitation.Link, "own-planet", "Install Tell Add Enter", "/addplanet "+join)
	b.shows("Choose Network DNS", "mobile data")

	s.ctl("upstream", "set", foreign.Members[0].DataDir)
	openOnComputers("upstream")
	b.openAs("ios", invitation.Link, "upstream", "Install Add Enter", join)
	b.openAs("android", invitation.Link, "upstream", "Install Add Enter", join)

	phones := s.asking(s.home, 2)
	phones[0].answerChecks(t)
	b.enter("device", phones[0].id.Address.String())
	b.shows("You are in", "first device")
	b.inspect("first-device")

	s.ctl("network", "service", "set", "home", "dns", "--resolver", "off")
	b.openAs("android", invitation.Link, "no-resolver", "Install Add Enter", join)
	b.shows("Keep No DNS")

	s.setPolicy("everybody reaches dns")
	phones[1].answerChecks(t)
	b.enter("device", phones[1].id.Address.String())
	b.shows("reaches nothing yet", "the rules of the network")
	b.inspect("forbidden")
	if text := b.evaluate("document.body.innerText"); strings.Contains(text, phones[0].id.Address.String()) {
		t.Errorf("the page names another device:\n%s", text)
	}
	s.ctl("network", "device", "block", "home", phones[0].id.Address.String(), "--no-wait")
	b.shows("You are in") // without a click
}

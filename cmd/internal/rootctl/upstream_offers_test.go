package rootctl

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestChoiceOfAPlanetAtHand(t *testing.T) {
	offer := func(name string, version uint64, isZeroTiers bool) admin.PlanetOffer {
		return admin.PlanetOffer{Fingerprint: name, Timestamp: version, Raw: []byte(name), Source: "source of " + name, IsZeroTiers: isZeroTiers}
	}
	old, current, planted, private := offer("old", 1, true), offer("current", 2, true), offer("planted", 9, false), offer("private", 3, false)
	type offers = []admin.PlanetOffer
	for _, c := range []struct {
		name                string
		offers              offers
		fingerprint, answer string // without an answer, there is no terminal
		dryRun              bool
		want, refusal       string
	}{
		{name: "none", refusal: "not at hand"},
		{name: "ZeroTier's newest, without a question", offers: offers{planted, old, current}, want: "current"},
		{name: "an unknown one in a script", offers: offers{planted}, refusal: "not confirmed"},
		{name: "an unknown one, declined", offers: offers{planted}, answer: "\n", refusal: "not confirmed"},
		{name: "an unknown one, confirmed", offers: offers{private, private}, answer: "y\n", want: "private"},
		{name: "an unknown one in a dry run", offers: offers{private}, dryRun: true, want: "private"},
		{name: "two unknown ones", offers: offers{planted, private}, answer: "y\n", refusal: "2 planets"},
		{name: "by its fingerprint", offers: offers{planted, private, current}, fingerprint: "private", want: "private"},
		{name: "a wrong fingerprint", offers: offers{current}, fingerprint: "other", refusal: "no planet at hand has"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var shown strings.Builder
			e := &env{stdin: strings.NewReader(c.answer), stderr: &shown, isInteractive: c.answer != ""}
			raw, err := e.chooseOffer(c.offers, c.fingerprint, c.dryRun)
			if string(raw) != c.want || (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
				t.Errorf("got %q, %v; want %q, %q", raw, err, c.want, c.refusal)
			}
			if c.want != "" && !strings.Contains(shown.String(), "source of "+c.want) {
				t.Errorf("its source is not shown:\n%s", &shown)
			}
		})
	}
}

package otherroots

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/packetpath/internal/recovery"
)

// Each letter is a probe: g is answered and relayed, a is only answered, and - is lost. w is lost, too, but another member has an answer.
// s is lost, but the address sends a probe of its own.
func TestVerdictOnAnotherRoot(t *testing.T) {
	lossy := strings.Repeat("g-", 10)
	for _, c := range []struct {
		name, probes string
		alone        bool // there are no other members
		want         RootVerdict
	}{
		{name: "no probes", want: RootUnknown},
		{name: "too few", probes: "----", want: RootUnknown},
		{name: "never answers", probes: "-----", want: RootSilent},
		{name: "answers", probes: "g", want: RootWell},
		{name: "misses a few", probes: "g----g", want: RootWell},
		{name: "dies, and no member could be asked", probes: "g-----", alone: true, want: RootSilent},
		{name: "dies, and the others may still answer", probes: "g-----", want: RootWell},
		{name: "dies", probes: "g------", want: RootSilent},
		{name: "another member reaches it", probes: "g--w---------w--------", want: RootWell},
		{name: "another member reached it at first", probes: "g--w----------", want: RootSilent},
		{name: "loss explains a long silence", probes: lossy + "g--------------", want: RootWell},
		{name: "dies on a lossy line", probes: lossy + "g---------------", want: RootSilent},
		{name: "loss begins", probes: "g--s-----------", want: RootWell},
		{name: "sends, but does not receive", probes: "g--s--s--s--s--s", want: RootSilent},
		{name: "sent before it died", probes: "gsg------", want: RootSilent},
		{name: "an outage is not loss", probes: "g----------ggg------", want: RootSilent},
		{name: "not back yet", probes: "g------gg-gg", want: RootSilent},
		{name: "back", probes: "g------ggg", want: RootWell},
		{name: "back on a lossy line", probes: "g------aaaa", want: RootSilent},
		{name: "back, but does not relay", probes: "g------" + strings.Repeat("a", 15), want: RootNotRelaying},
		{name: "loses some relayed packets", probes: "gaaaagaaaa", want: RootWell},
		{name: "loss begins, and spares some ECHOs", probes: "g-a-aa-aaaaaaa", want: RootWell},
		{name: "does not relay", probes: "g-aaaaaaaa", want: RootNotRelaying},
		{name: "does not relay, and loses some ECHOs", probes: "g-aaa-aaaaa-aaaa", want: RootNotRelaying},
		{name: "does not relay, and dies", probes: "gaaaaaaaa---", want: RootSilent},
		{name: "relays again", probes: "gaaaaaaaaggg", want: RootWell},
	} {
		var e rootEvidence
		got, now := RootUnknown, int64(1_000_000)
		for _, result := range c.probes {
			now += rootRetryEvery
			if result == 'w' {
				e.witnessedMs = now
			}
			if result == 's' {
				e.sendsMs = now
			}
			e.add(result == 'g' || result == 'a', result == 'g', now)
			got = e.verdict(got, !c.alone, now)
		}
		if got != c.want {
			t.Errorf("%s: verdict %d after %q, want %d", c.name, got, c.probes, c.want)
		}
	}
}

func TestPeriodOfProbes(t *testing.T) {
	for reasons, want := range map[probeReasons]int64{
		{}:                            0,
		{via: true}:                   5_000,
		{via: true, assigned: true}:   1_000,
		{open: true}:                  1_000,
		{assigned: true, alert: true}: 500,
		{alert: true, retries: true}:  200,
	} {
		if got := reasons.period(); got != want {
			t.Errorf("%+v: every %d ms, want %d", reasons, got, want)
		}
	}
}

func TestWhoIsResetForAnotherRoot(t *testing.T) {
	const now, justNow, longAgo = 100_000, 98_000, 70_000
	const ofOld, ofUnattached = recovery.OldClients, recovery.Unattached
	type sweeps = [recovery.ScopeCount]int64
	strays, old := sweeps{ofUnattached: now - 100}, sweeps{ofOld: longAgo + 2_000}
	for _, c := range []struct {
		name      string
		fate      rootFate
		want      recovery.Scope
		takenOver bool
	}{
		{"well", rootFate{verdict: RootWell, wasWell: true}, noSweep, false},
		{"never well", rootFate{verdict: RootSilent, sinceMs: justNow}, noSweep, true},
		{"dies", rootFate{verdict: RootSilent, wasWell: true, sinceMs: justNow}, ofUnattached, true},
		{"dies with another address", rootFate{verdict: RootSilent, wasWell: true, sinceMs: justNow, lastSweeps: strays}, noSweep, true},
		{"stays dead", rootFate{verdict: RootSilent, wasWell: true, takenOver: true, sinceMs: justNow}, noSweep, true},
		{"its root moves the devices", rootFate{verdict: RootSilent, wasWell: true, promised: true, sinceMs: justNow}, ofOld, false},
		{"its root has moved them", rootFate{verdict: RootSilent, wasWell: true, sinceMs: longAgo, lastSweeps: old}, noSweep, false},
		{"does not relay", rootFate{verdict: RootNotRelaying, wasWell: true, promised: true, sinceMs: justNow}, ofUnattached, true},
		{"is back", rootFate{verdict: RootWell, takenOver: true, sinceMs: justNow, lastSweeps: strays}, noSweep, false},
	} {
		if got, takenOver := c.fate.sweep(now); got != c.want || takenOver != c.takenOver {
			t.Errorf("%s: sweep %d and taken over %v, want %d and %v", c.name, got, takenOver, c.want, c.takenOver)
		}
	}
}

func FuzzSightings(f *testing.F) {
	f.Add(rootSighting{netip.MustParseAddrPort("[2001:db8::1]:9993"), 7}.appendTo(nil))
	f.Add(rootSighting{netip.MustParseAddrPort("192.0.2.1:9993"), 0}.appendTo(nil)[:8])
	f.Fuzz(func(t *testing.T, message []byte) {
		all := decodeSightings(message)
		var again []byte
		for _, s := range all {
			again = s.appendTo(again)
		}
		same := cmp.Comparer(func(a, b rootSighting) bool { return a == b })
		if diff := cmp.Diff(all, decodeSightings(again), same); diff != "" {
			t.Error(diff)
		}
	})
}

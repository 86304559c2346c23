package upstream

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"testing"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
)

// TestZeroTiersPlanetIsRecognized takes the planet out of the programs of real clients. It sends nothing.
func TestZeroTiersPlanetIsRecognized(t *testing.T) {
	clients := testenv.ZeroTier(t)
	for _, path := range []string{clients.One, clients.Other} {
		program, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		head := (&vl1.World{Type: vl1.WorldPlanet, ID: vl1.WorldIDEarth}).AppendBinary(nil)[:9]
		w, _, err := vl1.DecodeWorld(program[max(0, bytes.Index(program, head)):])
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if !Offer(w, "").IsZeroTiers {
			t.Errorf("the planet in %s is not recognized: has ZeroTier replaced its key?", path)
		}
		w.Roots[0].Endpoints[0] = netip.MustParseAddrPort("203.0.113.2:9993")
		if Offer(w, "").IsZeroTiers {
			t.Error("a planet with another endpoint is recognized")
		}
	}
}

func TestReportsOfFormerPlanets(t *testing.T) {
	root, err := vl1.NewHasher().Generate()
	if err != nil {
		t.Fatal(err)
	}
	trustedKey, _ := vl1.GenerateSigningKey() // it fails only without random numbers
	otherKey, _ := vl1.GenerateSigningKey()
	signed := func(id, version uint64, key *vl1.SigningKey) *vl1.World {
		w := &vl1.World{
			Type: vl1.WorldPlanet, ID: id, Timestamp: version, UpdateKey: key.Public(),
			Roots: []vl1.Root{{Identity: root.Identity, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("203.0.113.2:9993")}}},
		}
		w.Sign(key)
		return w
	}
	trusted := signer{1, hashOfKey(signed(1, 10, trustedKey)), 10}
	forged, moon := signed(1, 10, trustedKey), signed(2, 10, otherKey)
	forged.Timestamp, moon.Type = 99, vl1.WorldMoon
	type report struct {
		planet     *vl1.World
		invitation string // "": the request has let no device in
	}
	var flood []report
	for i := range uint64(6) {
		flood = append(flood, report{signed(2+i, 10, otherKey), fmt.Sprint(i)})
	}

	for _, c := range []struct {
		name    string
		level   int
		reports []report
		want    []string
	}{
		{name: "the trusted one, from any holder", reports: []report{{signed(1, 10, trustedKey), ""}}, want: []string{"1/10 trusted"}},
		{name: "an unknown one, about another device", reports: []report{{signed(2, 10, otherKey), ""}}},
		{
			name:    "the newest trusted one stays",
			reports: []report{{signed(1, 10, trustedKey), "a"}, {signed(1, 12, trustedKey), "b"}, {signed(1, 11, trustedKey), "c"}},
			want:    []string{"1/12 trusted"},
		},
		{name: "a retired version", reports: []report{{signed(1, 9, trustedKey), "a"}}, want: []string{"1/9"}},
		{name: "the trusted ID with another key", reports: []report{{signed(1, 99, otherKey), "a"}}, want: []string{"1/99"}},
		{
			name:    "the trusted key without its signature",
			reports: []report{{forged, "a"}, {signed(1, 10, trustedKey), "b"}}, want: []string{"1/99", "1/10 trusted"},
		},
		{
			name:    "an unknown one is not replaced",
			reports: []report{{signed(2, 10, otherKey), "a"}, {signed(2, 11, otherKey), "b"}}, want: []string{"2/10"},
		},
		{
			name:    "one for each invitation",
			reports: []report{{signed(2, 10, otherKey), "a"}, {signed(3, 10, otherKey), "a"}}, want: []string{"2/10"},
		},
		{
			name:    "a flood leaves room for the trusted one",
			reports: append(flood, report{signed(1, 10, trustedKey), "z"}), want: []string{"2/10", "3/10", "4/10", "5/10", "1/10 trusted"},
		},
		{name: "a moon", reports: []report{{moon, "a"}}},
		{name: "before the upgrade is finalized", level: 7, reports: []report{{signed(1, 10, trustedKey), "a"}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.level == 0 {
				c.level = build.FeatureLevel
			}
			editor := records.NewEditor(recordstest.New(t, c.level))
			for _, r := range c.reports {
				f := records.FormerPlanet{Planet: r.planet.AppendBinary(nil), Invitation: r.invitation}
				err := editor.EditIfNeeded(t.Context(), "note", func(tx *records.Tx) error { return noteFormer(tx, trusted, f, r.invitation != "") })
				if (err != nil) != (r.planet == moon) {
					t.Errorf("planet %d: the error is %v", r.planet.ID, err)
				}
			}
			var got []string
			for _, offer := range offersIn(editor.State()) {
				w, _, _ := vl1.DecodeWorld(offer.Raw)
				got = append(got, fmt.Sprint(w.ID, "/", w.Timestamp, map[bool]string{true: " trusted"}[trusted.hasSigned(w)]))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("the offers are %q, want %q", got, c.want)
			}
		})
	}
}

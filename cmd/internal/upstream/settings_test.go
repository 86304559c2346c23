package upstream

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func TestChangeOfSettings(t *testing.T) {
	root, err := vl1.NewHasher().Generate()
	if err != nil {
		t.Fatal(err)
	}
	key, err := vl1.GenerateSigningKey()
	if err != nil {
		t.Fatal(err)
	}
	planet := func(change func(*vl1.World)) []byte {
		w := &vl1.World{
			Type: vl1.WorldPlanet, ID: 1, Timestamp: 1000, UpdateKey: key.Public(),
			Roots: []vl1.Root{{Identity: root.Identity, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("203.0.113.2:9993")}}},
		}
		change(w)
		w.Sign(key)
		return w.AppendBinary(nil)
	}
	old := planet(func(*vl1.World) {})
	updated := planet(func(w *vl1.World) { w.Timestamp++ })
	other := planet(func(w *vl1.World) { w.ID++ })
	state := recordstest.New(t, fsm.RecordsLevel).View().State()

	for _, c := range []struct {
		name             string
		held, file, want []byte
		refusal          string
	}{
		{name: "the first planet", file: old, want: old},
		{name: "an editor has added a line end", file: append(bytes.Clone(old), '\r', '\n'), want: old},
		{name: "an update", held: old, file: updated, want: updated},
		{name: "the file is older than the roots' update", held: updated, file: old, want: updated},
		{name: "another planet", held: updated, file: other, want: other},
		{name: "only forwarding", held: old, want: old},
		{name: "forwarding without a planet", refusal: "no foreign planet yet"},
		{name: "half a file", held: old, file: old[:len(old)/2], want: old, refusal: "damaged"},
		{name: "two files in one", file: append(bytes.Clone(old), other...), refusal: "follow its end"},
		{name: "a moon", file: planet(func(w *vl1.World) { w.Type = vl1.WorldMoon }), refusal: "a moon"},
		{name: "a wrong key", file: planet(func(w *vl1.World) { w.Roots[0].Identity.Key[0]++ }), refusal: "does not fit the address"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := settings{Planet: c.held}
			err := applyChange(&s, &admin.UpstreamChange{Planet: c.file, Forward: new(true)}, state, time.Now())
			if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("the refusal is %v, want %q", err, c.refusal)
			}
			if !bytes.Equal(s.Planet, c.want) || s.Forward != (err == nil) {
				t.Errorf("the planet is %+v, forwarding %t; want %x, %t", s.World(), s.Forward, c.want, err == nil)
			}
		})
	}
}

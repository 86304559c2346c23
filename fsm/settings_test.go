package fsm_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/geo"
)

func TestPlacesOfPrefixesAreSettings(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.Set{Key: "geo/10.0.0.0/8", Value: "52.3700,4.890,25 Amsterdam, NL"})
	m.must(&fsm.Set{Key: "geo/2001:db8::/32", Value: "-33.87,151.21"})
	m.must(&fsm.Set{Key: "voters", Value: "3"})
	s := m.View().State().Settings
	if got := s.ExplicitValue("geo/10.0.0.0/8"); got != "52.37,4.89,25 Amsterdam, NL" {
		t.Errorf("kept as %q", got)
	}
	list := s.GeoOverrides()
	if len(list) != 2 || list[0].Place.City != "Amsterdam" || list[1].Prefix.String() != "2001:db8::/32" {
		t.Errorf("places %v", list)
	}
	for key, value := range map[string]string{
		"geo/10.0.0.1/8": "1,1", "geo/10.0.0.1": "1,1", "geo/": "1,1", "geo/x": "1,1", "geo/10.0.0.0/8": "91,0", "geo/2001:DB8::/32": "1,1",
	} {
		if r := m.do(&fsm.Set{Key: key, Value: value}); !errors.Is(r.Err, fsm.ErrSetting) || !strings.Contains(r.Err.Error(), key) {
			t.Errorf("%s = %s: %v", key, value, r.Err)
		}
	}
	m.must(&fsm.Set{Key: "voters", Value: "5"})
	if next := m.View().State().Settings; !next.GeoSame(&s) {
		t.Error("another setting changed the places")
	}
	m.must(&fsm.Set{Key: "geo/10.0.0.0/8"})
	if next := m.View().State().Settings; next.GeoSame(&s) || len(next.GeoOverrides()) != 1 {
		t.Errorf("places %v after one was removed", next.GeoOverrides())
	}
	m.must(&fsm.Set{Key: "geo/10.0.0.0/8"}) // a repetition changes nothing
}

// TestPlacesInTheLogAreReadAsEver checks that members of all versions store the same text for an entry. An operator's input is converted
// before it gets into the log.
func TestPlacesInTheLogAreReadAsEver(t *testing.T) {
	m := newMachine(t)
	for i, c := range []struct{ written, kept, position string }{
		{"52.3700,4.890,25 Amsterdam, NL", "52.37,4.89,25 Amsterdam, NL", "52.37,4.89"},
		{"52,37 4,89", "52,37 4,89", "52.37,4.89"}, // an older version took decimal commas for 52 and 37 degrees
		{"52,37 Somewhere", "52,37 Somewhere", "52,37"},
		{"52.0,37.0 7 Oaks", "52,37 7 Oaks", "52,37"},
		{"1e1,0x1p1", "10,2", "10,2"},
		{"1,2 , NL", "1,2 , NL", "1,2"},
	} {
		key := fmt.Sprintf("geo/10.%d.0.0/16", i)
		m.must(&fsm.Set{Key: key, Value: c.written})
		s := m.View().State().Settings
		if kept := valueOf(&s, key); kept != c.kept {
			t.Errorf("%q is kept as %q, expected %q", c.written, kept, c.kept)
		}
		if at := s.GeoOverrides()[i].Place.Unit.String(); at != c.position {
			t.Errorf("%q is at %s, expected %s", c.written, at, c.position)
		}
	}
	for _, written := range []string{"52.37, 4.89", "52.37° N, 4.89° E", "(52.37,4.89)", "52,37,4,89", "1,2,0"} {
		if r := m.do(&fsm.Set{Key: "geo/11.0.0.0/8", Value: written}); !errors.Is(r.Err, fsm.ErrSetting) {
			t.Errorf("%q in the log: %v", written, r.Err)
		}
	}
}

func TestSettingsTakeDays(t *testing.T) {
	for _, c := range []struct{ key, typed, want string }{
		{"peer_expiry", "20d", "480h0m0s"},
		{"keep_changes", "2 years", "17520h0m0s"},
		{"steering_shadow", "dwell=1d margin_percent=5", "dwell=24h0m0s margin_percent=5"},
		{"peer_expiry", "", ""},
	} {
		kv, err := fsm.ReadSetting(c.key, c.typed)
		if err != nil || kv.Value != c.want {
			t.Errorf("%s %s: %q, %v", c.key, c.typed, kv.Value, err)
		}
	}
	if _, err := fsm.ReadSetting("peer_expiry", "6M"); !errors.Is(err, fsm.ErrSetting) {
		t.Errorf("6M: %v", err)
	}
	if _, err := new(fsm.Settings).With("peer_expiry", "20d"); err == nil {
		t.Error("the log takes days, which older members refuse")
	}
}

func TestReadSetting(t *testing.T) {
	for written, want := range map[string]string{
		"52,37 4,89": "52.37,4.89", "52.37° N, 4.89° E Amsterdam, NL": "52.37,4.89 Amsterdam, NL", "-33.87, 151.21": "-33.87,151.21", "": "", "52,37 4": "refused",
	} {
		kv, err := fsm.ReadSetting("geo/10.0.0.0/8", written)
		if refused := errors.Is(err, fsm.ErrSetting); refused != (want == "refused") || !refused && kv != (fsm.KeyValue{Key: "geo/10.0.0.0/8", Value: want}) {
			t.Errorf("%q is %v, %v, expected %q", written, kv, err, want)
		}
	}
	if kv, err := fsm.ReadSetting("voters", " 3\r"); err != nil || kv.Value != "3" {
		t.Errorf("voters is %q, %v", kv.Value, err)
	}
}

func TestAThousandPlacesAndNoMore(t *testing.T) {
	m := newMachine(t)
	for i := range fsm.MaxGeoOverrides {
		m.must(&fsm.Set{Key: fmt.Sprintf("geo/10.%d.%d.0/24", i/256, i%256), Value: "1,1"})
	}
	if r := m.do(&fsm.Set{Key: "geo/11.0.0.0/8", Value: "1,1"}); !errors.Is(r.Err, fsm.ErrSetting) {
		t.Errorf("one more: %v", r.Err)
	}
	m.must(&fsm.Set{Key: "geo/10.0.0.0/24", Value: "2,2"}) // an existing one may change
	again := newFSM(t)
	if err := restore(again, snapshotOf(t, m.FSM)); err != nil {
		t.Fatal(err)
	}
	if again.Hash() != m.Hash() || len(again.View().State().Settings.GeoOverrides()) != fsm.MaxGeoOverrides {
		t.Error("a snapshot with many settings comes back as something else")
	}
}

func TestPositionsOfMembersAndPeers(t *testing.T) {
	here := geo.Point{Lat: 52.37, Lon: 4.89}.Unit()
	m := newMachine(t)
	m.must(&fsm.MemberUp{ID: 1, Name: "ams", Position: here})
	m.must(&fsm.MemberUp{ID: 1, Name: "ams"}) // without a position: the stored one stays
	m.must(&fsm.Health{Reports: []fsm.HealthReport{{Member: 1, Epoch: 3, Geo: fsm.GeoDatabase{Hash: [8]byte{1}, Built: 2}}}})
	m.must(fsm.Changes{{Address: 5, HasKey: true, Key: key(1), HasPosition: true, Position: here, Radius: 7}})
	check := func(f *fsm.FSM) {
		t.Helper()
		st := f.View().State()
		if st.Members[0].Position != here || st.Members[0].Health.Geo.Built != 2 {
			t.Errorf("member %+v", st.Members[0])
		}
		if r := (&machine{FSM: f, t: t}).peer(5); geo.Unit(r.Position) != here || geo.RadiusKm(r.Flags) != 128 {
			t.Errorf("peer %+v", r)
		}
	}
	check(m.FSM)
	again := newFSM(t)
	if err := restore(again, snapshotOf(t, m.FSM)); err != nil {
		t.Fatal(err)
	}
	check(again)
	m.must(fsm.Changes{{Address: 5, Key: key(1), HasPosition: true}})
	if r := m.peer(5); geo.Unit(r.Position).Known() || r.Flags != 0 {
		t.Errorf("peer %+v, expected nowhere", r)
	}
}

func TestSettingsChangeTogether(t *testing.T) {
	m := newMachine(t)
	// One by one, these would conflict with the present settings. Together they are consistent.
	m.must(&fsm.SetMany{By: "anna", Settings: []fsm.KeyValue{{Key: "member_down_after", Value: "5m"}, {Key: "member_suspect_after", Value: "2m"}}})
	m.must(&fsm.SetMany{By: "anna", Settings: []fsm.KeyValue{{Key: "member_down_after", Value: "20s"}, {Key: "member_suspect_after", Value: "5s"}}})
	for name, kvs := range map[string][]fsm.KeyValue{
		"one is wrong":    {{Key: "rescue_rate", Value: "1"}, {Key: "voters", Value: "many"}},
		"one is unknown":  {{Key: "nonsense", Value: "1"}, {Key: "voters", Value: "3"}},
		"they do not fit": {{Key: "member_down_after", Value: "5s"}, {Key: "member_suspect_after", Value: "9s"}, {Key: "voters", Value: "3"}},
	} {
		set := &fsm.SetMany{Settings: kvs}
		if r := m.do(set); r.Err == nil {
			t.Errorf("%s: taken", name)
		}
	}
	if r := m.do(&fsm.SetMany{Settings: []fsm.KeyValue{{Key: "voters", Value: "many"}}}); !errors.Is(r.Err, fsm.ErrSetting) {
		t.Errorf("refused with %v", r.Err)
	}
	if s := m.View().State().Settings; len(s.Explicit()) != 2 {
		t.Errorf("something of what was refused is set: %v", s.Explicit())
	}
	for range 2 { // the second time nothing changes, and nothing is remembered
		m.must(&fsm.SetMany{By: "bert", Settings: []fsm.KeyValue{{Key: "member_down_after"}}})
	}
	want := []fsm.SettingChange{
		{Time: m.now, Key: "member_down_after", New: "5m0s", By: "anna"},
		{Time: m.now, Key: "member_suspect_after", New: "2m0s", By: "anna"},
		{Time: m.now, Key: "member_down_after", Old: "5m0s", New: "20s", By: "anna"},
		{Time: m.now, Key: "member_suspect_after", Old: "2m0s", New: "5s", By: "anna"},
		{Time: m.now, Key: "member_down_after", Old: "20s", By: "bert"},
	}
	if d := cmp.Diff(want, m.View().State().History); d != "" {
		t.Error(d)
	}
	again := newFSM(t)
	if err := restore(again, snapshotOf(t, m.FSM)); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, again.View().State().History); d != "" || again.Hash() != m.Hash() {
		t.Errorf("after a snapshot: %s", d)
	}
}

func TestTheLastHundredChangesAreRemembered(t *testing.T) {
	m := newMachine(t)
	for i := range 150 {
		m.must(&fsm.SetMany{Settings: []fsm.KeyValue{{Key: "rescue_rate", Value: fmt.Sprint(i + 1)}}})
	}
	h := m.View().State().History
	if len(h) != 100 || h[0].New != "51" || h[99].Old != "149" || h[99].New != "150" {
		t.Errorf("%d changes from %+v", len(h), h[0])
	}
}

func TestSteeringSettings(t *testing.T) {
	m := newMachine(t)
	for _, c := range []struct {
		key, value, text string // text "": refused
	}{
		{"steering", "shadow", "shadow"},
		{"steering", "maybe", ""},
		{"steering_margin", "20ms", "20ms"},
		{"steering_margin", "20", ""},
		{"steering_margin_percent", "91", ""},
		{"steering_moves_per_second", "7", "7"},
		{"steering_measured", "off", "off"},
		{"steering_measured", "no", ""},
		{"steering_load_full", "60", ""}, // not above steering_load_from
		{"steering_load_from", "50", "50"},
		{"steering_load_full", "60", "60"},
		{"steering_shadow", " margin=5ms   dwell=5m ", "dwell=5m0s margin=5ms"},
		{"steering_shadow", "margin", ""},
		{"steering_shadow", "margin=", ""},
		{"steering_shadow", "margins=5ms", ""},
		{"steering_shadow", "voters=3", ""},
		{"steering_shadow", "shadow=margin=5ms", ""},
		{"steering_shadow", " ", ""},
		{"steering_shadow", "dwell=5m margin=5ms rtt_age=5h hold_down=5h load_penalty=5ms", ""}, // too long once written out
	} {
		r := m.do(&fsm.Set{Key: c.key, Value: c.value})
		if (r.Err == nil) != (c.text != "") || r.Err != nil && !errors.Is(r.Err, fsm.ErrSetting) {
			t.Errorf("%s = %q: %v", c.key, c.value, r.Err)
		}
		st := m.View().State().Settings
		if text := valueOf(&st, c.key); r.Err == nil && text != c.text {
			t.Errorf("%s = %q, expected %q", c.key, text, c.text)
		}
	}
	st := m.View().State().Settings
	s := &st.Steering
	shadow, ok := s.ShadowRules()
	if s.Mode != fsm.SteeringShadow || s.Margin != 20*time.Millisecond || s.Measured || s.LoadFull != 60 || !ok || shadow.Margin != 5*time.Millisecond || shadow.Dwell != 5*time.Minute || shadow.LoadFull != 60 {
		t.Errorf("%+v, in the shadow %v %+v", s, ok, shadow)
	}
	other := newFSM(t)
	if err := restore(other, snapshotOf(t, m.FSM)); err != nil {
		t.Fatal(err)
	}
	if got := other.View().State().Settings; got.Steering != st.Steering {
		t.Errorf("%+v, restored %+v", st.Steering, got.Steering)
	}
	m.must(&fsm.Set{Key: "steering_shadow", Value: ""})
	st = m.View().State().Settings
	if _, ok := st.Steering.ShadowRules(); ok {
		t.Error("there is still a shadow")
	}
}

// TestSettingKeys: every key's default is accepted, canonical, and in force before anything is set.
func TestSettingKeys(t *testing.T) {
	last := ""
	for _, k := range fsm.SettingKeys() {
		if k.Key <= last {
			t.Errorf("%s after %s", k.Key, last)
		}
		last = k.Key
		s, err := fsm.DefaultSettings().With(k.Key, k.Default)
		if err != nil {
			t.Errorf("default of %s: %v", k.Key, err)
		}
		if text := valueOf(&s, k.Key); text != k.Default {
			t.Errorf("default of %s is %q, written %q", k.Key, k.Default, text)
		}
		d := fsm.DefaultSettings()
		if s.Steering != d.Steering || s.Voters != d.Voters || s.PeerExpiry != d.PeerExpiry {
			t.Errorf("the default of %s is not in force", k.Key)
		}
	}
}

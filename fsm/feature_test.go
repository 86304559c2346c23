package fsm_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
)

// TestLevelsOfSettings checks that every setting has a level, and that settings are checked before they are proposed. TestNextVersion of
// rootctl tests a higher level, with a build that has one.
func TestLevelsOfSettings(t *testing.T) {
	st := &fsm.State{Settings: fsm.DefaultSettings()}
	for _, k := range fsm.SettingKeys() {
		if k.Level < 1 {
			t.Errorf("%s has no level", k.Key)
		}
		for _, c := range []fsm.Command{&fsm.Set{Key: k.Key, Value: k.Default}, &fsm.SetMany{Settings: []fsm.KeyValue{{Key: k.Key, Value: k.Default}}}} {
			err := st.CheckLevel(entry(t, c, began))
			if int(k.Level) > st.Settings.FeatureLevel {
				if !errors.Is(err, fsm.ErrFeature) || !strings.Contains(err.Error(), k.Key) {
					t.Errorf("%s in a %s entry: %v", k.Key, c.Kind(), err)
				}
			} else if err != nil {
				t.Errorf("%s in a %s entry: %v", k.Key, c.Kind(), err)
			}
		}
	}
	if err := st.CheckLevel([]byte("no entry")); !errors.Is(err, fsm.ErrDamaged) {
		t.Error(err)
	}
}

// A root without a cluster port reports no feature level, but can still use all features of its software.
func TestRootWithoutClusterPort(t *testing.T) {
	s := fsm.State{Members: []fsm.Member{{ID: 1}}}
	if level, _ := s.Understood(); level != build.FeatureLevel {
		t.Errorf("it understands %d, not %d", level, build.FeatureLevel)
	}
	s.Members = append(s.Members, fsm.Member{ID: 2, Feature: 2})
	if level, _ := s.Understood(); level != 2 {
		t.Errorf("with another member that understands 2: %d", level)
	}
}

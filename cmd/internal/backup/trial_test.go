package backup

import (
	"strings"
	"testing"
	"time"
)

func TestTrialRecognizesItself(t *testing.T) {
	cutOff := func(s *story, m *machine, off bool) { s.disk.set(func() { m.cutOff = off }) }
	for name, c := range map[string]struct {
		before, after func(s *story, old *machine) // the restore
		trial         bool
	}{
		"the cluster runs":        {func(*story, *machine) {}, func(*story, *machine) {}, true},
		"the lost server returns": {(*story).switchOff, (*story).switchOn, false},
		"the server was cut off": {
			func(s *story, old *machine) { cutOff(s, old, true) },
			func(s *story, old *machine) { cutOff(s, old, false) },
			false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				s := newStory(r, 1)
				defer s.end()
				old, restored := s.machines[0], s.machines[1]
				old.change(time.Minute)
				c.before(s, old)
				if !s.restoreOn(restored) {
					r.Fatal("the restore has failed")
				}
				r.pass(10 * time.Minute)
				c.after(s, old)
				r.pass(20 * time.Minute)
				warnings := strings.Join(restored.reported(), "\n")
				if IsTrial(restored.state()) != c.trial || strings.Contains(warnings, "is a trial") != c.trial || IsTrial(old.state()) {
					r.Fatalf("trial: %t; the restored cluster reports %q", IsTrial(restored.state()), warnings)
				}
				s.abandonOthers(restored)
				old.change(20 * time.Minute)
				if IsTrial(restored.state()) {
					r.Error("it is a trial although the operator has chosen it")
				}
			})
		})
	}
}

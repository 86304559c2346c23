package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
)

func (r *rig) latest() *Moment {
	r.Helper()
	m, err := r.load(time.Time{})
	if err != nil {
		r.Fatal(err)
	}
	return m
}

// The old server is silent long before each restore, so dates would always end its history.
func TestHistoryEndsWhereItWasLeft(t *testing.T) {
	for name, c := range map[string]struct {
		afterwards       func(old *machine) // the moment that is restored
		givesUp          bool
		ended, contained bool
	}{
		"nothing came later":          {afterwards: func(*machine) {}, ended: true, contained: true},
		"only archives came later":    {afterwards: func(m *machine) { m.pass(2 * m.every) }, ended: true, contained: true},
		"a change came later":         {afterwards: func(m *machine) { m.change(5 * time.Second) }},
		"only an archive has it":      {afterwards: func(m *machine) { m.change(2 * m.every); m.remove(m.pieces()...) }},
		"the plan has named the loss": {afterwards: func(m *machine) { m.change(2 * m.every) }, givesUp: true, ended: true},
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				s := newStory(r, 1)
				defer s.end()
				old, next := s.machines[0], s.machines[1]
				s.switchOff(old)
				old.every = 2 * time.Minute
				s.switchOn(old)
				old.change(time.Minute)
				moment, first := old.latest(), HistoryOf(old.state())
				c.afterwards(old)
				s.switchOff(old)
				r.pass(time.Hour)
				var givenUp []records.Abandoned
				if c.givesUp {
					givenUp = append(givenUp, old.latest().End())
				}
				s.restoreMoment(next, moment, givenUp...)
				for _, when := range []string{"as its parent", "as its grandparent"} {
					r.pass(time.Minute)
					status := next.copier().checkNow(r.Context())
					var found admin.BackupHistory
					for _, h := range status.OtherHistories() {
						if h.Name == first {
							found = h
						}
					}
					warnings := strings.Join(next.status(), "\n")
					if found.Ended != c.ended || found.Contained != c.contained || (warnings == "") != c.ended || strings.Contains(warnings, "--delete") {
						r.Fatalf("%s: %+v, with the warnings %q", when, found, warnings)
					}
					s.switchOff(next)
					q := next.request(next.unsealed(s.placeOf(nil)))
					q.History = HistoryOf(next.state())
					moment, err := Load(r.Context(), q)
					if err != nil {
						r.Fatal(err)
					}
					s.restoreMoment(next, moment)
				}
			})
		})
	}
}

func TestOwnDiskKeepsChangesThatTheClusterLacks(t *testing.T) {
	for name, lacks := range map[string]bool{"all changes were restored": false, "one was not": true} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				r.kind = admin.CopyDisk
				s := newStory(r, 1)
				defer s.end()
				m := s.machines[0]
				moment := m.latest()
				s.disk.set(func() { s.deletable = []string{moment.History} })
				if lacks {
					m.change(time.Minute)
				}
				s.restoreMoment(m, moment)
				r.pass(35 * time.Minute) // the history of a story, and a check
				if status := m.copier().checkNow(r.Context()); (len(status.OtherHistories()) > 0) != lacks {
					r.Errorf("the disk has the other histories %+v", status.OtherHistories())
				}
			})
		})
	}
}

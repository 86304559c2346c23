package backup

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
)

func TestFollow(t *testing.T) {
	inRig(t, func(r *rig) {
		disks := map[string]*memory{}
		open := func(s *records.BackupStore) (Place, error) {
			disk := disks[s.Where]
			return r.unsealed(Place{&folder{disk, "archives/"}, &folder{disk, "changes/"}}), nil
		}
		for _, where := range []string{"/first", "/second", "/third"} {
			r.setPolicy(func(p *Policy) { p.On, p.Store = true, &records.BackupStore{Where: where} })
			r.stop() // it sends that change to the former store
			r.disk = &memory{files: map[string][]byte{}}
			r.place, disks[where] = Place{&folder{r.disk, "archives/"}, &folder{r.disk, "changes/"}}, r.disk
			r.startAndWait()
			r.change(2 * time.Second)
		}
		r.stop()
		want := func(from string, copies ...string) {
			r.Helper()
			place, _ := open(&records.BackupStore{Where: from})
			first, err := r.loadFrom(place, time.Time{})
			if err != nil {
				r.Fatal(err)
			}
			var got []string
			q := RequestAsRoot(first.Secrets.Identity, first.Meta.Cluster.ID)
			for _, c := range follow(r.Context(), q, []*fsm.State{first.State()}, open) {
				switch {
				case c.Err != nil:
					got = append(got, c.Store.Where+" is unknown")
				case c.Moment.State().Index > first.State().Index:
					got = append(got, fmt.Sprintf("%s is later, whole: %t", c.Store.Where, c.Moment.State().Mark() == r.state().Mark()))
				}
			}
			if !slices.Equal(got, copies) {
				r.Errorf("from %s: %q, want %q", from, got, copies)
			}
		}
		want("/first", "/second is later, whole: false", "/third is later, whole: true")
		want("/third")
		disks["/second"].failure = errors.New("no route to the store")
		want("/first", "/second is unknown")
		disks["/second"].failure, disks["/second"].hangs = nil, true
		began := time.Now()
		want("/first", "/second is unknown")
		if took := time.Since(began); took > listWithin {
			r.Errorf("a silent store has taken %v", took)
		}
	})
}

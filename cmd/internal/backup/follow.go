package backup

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
)

// Copy is how far one history reaches in a place.
type Copy struct {
	Store   records.BackupStore // [Latest] knows only its Where
	History string              // "": the place could not be read, or has nothing of the cluster
	Ended   bool                // another history there has replaced it
	Moment  *Moment             // its latest state that can be read; nil: there is none
	Err     error               // why it may reach further than Moment
}

// HasChangesAfter reports whether the copy has changes that a state lacks.
func (c *Copy) HasChangesAfter(s *fsm.State) bool {
	if c.Moment == nil || c.Moment.State().Mark() == s.Mark() {
		return false
	}
	switch index, theirs := c.Moment.State().Index, lineOf(s); c.History {
	case theirs.name():
		return index > s.Index
	case theirs.parent:
		return index > theirs.leftIndex
	}
	return true
}

// Arguments returns the arguments of rootctl restore for the copy, without the credentials.
func (c *Copy) Arguments() string {
	text := c.Store.Where
	if isBucket(&c.Store) && c.Store.Endpoint != "" {
		text += " --s3-endpoint " + c.Store.Endpoint
	}
	if isBucket(&c.Store) && c.Store.Region != "" {
		text += " --s3-region " + c.Store.Region
	}
	return text
}

// listWithin limits the wait for the lists of a place. A store that was given up may never answer.
const listWithin = 15 * time.Second

// Latest returns the latest state of each history in the place of a request. A place that cannot be read gives one copy with the error.
func Latest(ctx context.Context, q Request) []Copy {
	store := records.BackupStore{Where: q.Archives.String()}
	listing, cancel := context.WithTimeout(ctx, listWithin)
	defer cancel()
	c, err := q.catalog(listing)
	var histories []*choice
	if err == nil {
		histories, err = q.loadAll(ctx, c)
	}
	if err != nil {
		return []Copy{{Store: store, Err: err}}
	}
	var all []Copy
	for i, described := range describeAll(histories) {
		h := histories[i]
		if h.neverBegan() {
			continue
		}
		if h.moment != nil {
			h.moment.History = h.name
		}
		all = append(all, Copy{Store: store, History: h.name, Ended: described.Ended, Moment: h.moment, Err: h.err})
	}
	return all
}

// Follow is [Latest] for the stores to which a cluster sent its backups at a moment, then for the stores that later states there name, and
// so on. It uses the credentials in the backup. The request is the one that has loaded the moment: its place, if any, is not read again.
func Follow(ctx context.Context, q Request, first *Moment) []Copy {
	return follow(ctx, q, first, func(s *records.BackupStore, key records.Key) (Place, error) {
		store, err := openStore(s, key, "")
		if err != nil {
			return Place{}, err
		}
		return WithKeys(InStore(store), fixedKeys(RootIdentity{key})), nil
	})
}

func follow(ctx context.Context, q Request, first *Moment, open func(*records.BackupStore, records.Key) (Place, error)) (all []Copy) {
	if !first.hasIdentity() {
		return nil
	}
	root := first.Secrets.Identity
	next := RequestAsRoot(root, first.Meta.Cluster.ID)
	if q.Note != nil {
		next.Note = q.Note
	}
	var visited []records.BackupStore
	for named := storesOf(first.State()); len(named) > 0; named = named[1:] {
		store := named[0]
		isSame := func(s records.BackupStore) bool { return s.Where == store.Where && s.Endpoint == store.Endpoint }
		if q.reads(&store) || slices.ContainsFunc(visited, isSame) {
			continue
		}
		visited = append(visited, store)
		var err error
		next.Place, err = open(&store, records.NewKey(root))
		if err != nil {
			all = append(all, Copy{Store: store, Err: err})
			continue
		}
		for _, c := range Latest(ctx, next) {
			c.Store = store
			all = append(all, c)
			if c.HasChangesAfter(first.State()) {
				named = append(named, storesOf(c.Moment.State())...)
			}
		}
	}
	return all
}

// storesOf returns the stores that a cluster writes to.
func storesOf(s *fsm.State) (all []records.BackupStore) {
	for _, p := range []*records.BackupPolicy{records.BackupsInFile.Read(records.In(s)), records.Backups.Read(records.In(s))} {
		if p.On && p.Store != nil {
			all = append(all, *p.Store)
		}
	}
	return all
}

// reads reports whether the request is for a store.
func (q *Request) reads(s *records.BackupStore) bool {
	if q.Archives == nil {
		return false
	}
	where, _ := filepath.Abs(q.Archives.String()) // without a working directory, the store is read twice
	if isBucket(s) {
		where = q.Archives.String()
	}
	return filepath.Clean(where) == filepath.Clean(s.Where)
}

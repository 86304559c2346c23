package records

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/problem"
)

// Checker finds the records that this version cannot read. It reads each record once. Any goroutine may use it; the zero value is ready.
type Checker struct {
	mu         sync.Mutex
	checked    *record.Set
	unreadable map[[2]string]error // by collection and key
}

// ListProblems returns a problem if a state has records or documents that cannot be read.
func (c *Checker) ListProblems(s *fsm.State) []problem.Problem {
	var causes []string
	for _, err := range append(c.errorsIn(s.Records), s.UnreadableDocuments()...) {
		causes = append(causes, err.Error())
	}
	if len(causes) == 0 {
		return nil
	}
	slices.Sort(causes)
	return problem.RecordUnreadable.If("",
		some(causes)+"; that has no effect until you set it again, or run the version of rootd that wrote it")
}

func (c *Checker) errorsIn(records *record.Set) []error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unreadable == nil {
		c.unreadable = map[[2]string]error{}
	}
	for old, next := range c.checked.Diff(records) {
		r := cmp.Or(next, old)
		if r.Collection == record.LastSeen { // each device has one, which is soon written anew; a scrape must not decode them all
			continue
		}
		key := [2]string{r.Collection, r.Key}
		delete(c.unreadable, key)
		if next == nil {
			continue
		}
		if err := collectionOf(r).check(r); err != nil {
			c.unreadable[key] = err
		}
	}
	c.checked = records
	return slices.Collect(maps.Values(c.unreadable))
}

package partner

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// Options configure a [Fleet].
type Options struct {
	Cluster  *cluster.Cluster
	Identity *vl1.SecretIdentity
	Dial     Dialer
	Problems func() []string // of this member
	Logger   *slog.Logger
}

// Fleet is a member's connection to the partner of its cluster. Any goroutine may call its methods.
type Fleet struct {
	o       Options
	records *records.Editor
	routes  *http.ServeMux
	heard   atomic.Pointer[contact]
	failure atomic.Pointer[failure] // of the last exchange; nil: it has worked

	mu      sync.Mutex // guards the following fields
	clients map[string]*client
	last    string // address of the member that has answered last
}

// contact is the last report of a root.
type contact struct {
	root vl1.Identity
	*report
}

type failure struct {
	err   error
	since time.Time
}

const (
	exchangeEvery  = 5 * time.Second
	retryEvery     = time.Second
	exchangeWithin = 3 * time.Second
)

var _ admin.Fleet = (*Fleet)(nil)

// New returns a Fleet, and lets a second cluster join. Call it before the cluster runs.
func New(o Options) *Fleet {
	f := &Fleet{o: o, records: records.NewEditor(o.Cluster), routes: http.NewServeMux(), clients: map[string]*client{}}
	o.Cluster.SetPartners(f)
	o.Cluster.Roots.Reports = f.Reports
	return f
}

func (f *Fleet) state() *fsm.State { return f.o.Cluster.View().State() }

// Run answers the partner and exchanges reports with it, until ctx ends.
func (f *Fleet) Run(ctx context.Context) error {
	network := f.o.Cluster.Network
	if network == nil {
		return nil
	}
	defer f.keepClients(nil)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return f.serve(ctx, network.Mux) })
	g.Go(func() error {
		for period := retryEvery / 10; wait.Tick(ctx, period); {
			if period = retryEvery; f.o.Cluster.Epoch() != 0 && f.exchange(ctx) {
				period = exchangeEvery
			}
		}
		return nil
	})
	return g.Wait()
}

// exchange sends a report to a member of the partner, and learns its answer. It reports whether that has worked.
func (f *Fleet) exchange(ctx context.Context) bool {
	p := trustOf(f.state()).Partner
	if f.keepClients(p); p == nil {
		return false
	}
	began := time.Now()
	if backup.IsTrial(f.state()) { // its report would take the place of the real cluster there
		f.noteFailure(errTrial, began)
		return false
	}
	ours := f.report(ctx, p.Root)
	f.mu.Lock()
	last, all := f.last, slices.Collect(maps.Values(p.Members))
	f.mu.Unlock()
	if slices.Contains(all, last) && f.confirmUnchanged(ctx, p.Root, last, ours) {
		return true
	}
	own, _ := json.Marshal(ours) // plain data
	theirs, err := (*report)(nil), errors.New("it has no servers")
	if slices.Contains(all, last) {
		theirs, err = f.askAny(ctx, exchangeWithin/2, own, last)
	}
	if len(all) > 0 && (err != nil || theirs.Health.Leader == "") {
		theirs, err = f.askAny(ctx, exchangeWithin, own, all...)
	}
	if err != nil {
		f.noteFailure(err, began)
		return false
	}
	theirs.clean()
	f.learn(ctx, p.Root, *theirs)
	f.failure.Store(nil)
	return theirs.Health.Leader != ""
}

var errTrial = errors.New("this cluster is a trial of a restore, and does not contact it")

func (f *Fleet) noteFailure(err error, began time.Time) {
	next := &failure{err, began}
	if before := f.failure.Load(); before != nil {
		next.since = before.since
	}
	f.failure.Store(next)
}

// askAny returns the first answer of a member that has a leader, or else any.
func (f *Fleet) askAny(ctx context.Context, limit time.Duration, own []byte, addresses ...string) (best *report, err error) {
	type result struct {
		address string
		report  report
		err     error
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	results := make(chan *result, len(addresses))
	for _, at := range addresses {
		wg.Go(func() {
			r := &result{address: at}
			if r.err = f.client(at).decode(ctx, http.MethodPost, "/report", bytes.NewReader(own), maxReport, &r.report); r.err != nil && ctx.Err() != nil {
				r.err = fmt.Errorf("%s: no answer within %v", at, limit)
			}
			results <- r
		})
	}
	for range addresses {
		r := <-results
		if r.err != nil {
			err = r.err
			continue
		}
		f.mu.Lock()
		best, f.last = &r.report, r.address
		f.mu.Unlock()
		if best.Health.Leader != "" {
			break
		}
	}
	if best != nil {
		return best, nil
	}
	return nil, err
}

func (f *Fleet) client(address string) *client {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.clients[address] == nil {
		f.clients[address] = newClient(address, func(ctx context.Context) (net.Conn, error) {
			return connectAsRoot(ctx, f.dial, address, f.introduce, func(theirs *hello) bool {
				p := trustOf(f.state()).Partner
				return p != nil && p.Root == theirs.Root && !p.Outdates(theirs.Epoch)
			})
		})
	}
	return f.clients[address]
}

// keepClients closes the connections to all but the members of a partner, which may be nil.
func (f *Fleet) keepClients(p *records.Partner) {
	var unused []*client
	f.mu.Lock()
	for address, c := range f.clients {
		if p == nil || !slices.Contains(slices.Collect(maps.Values(p.Members)), address) {
			unused = append(unused, c)
			delete(f.clients, address)
		}
	}
	f.mu.Unlock()
	for _, c := range unused {
		c.http.CloseIdleConnections()
	}
}

// Copies returns the places for backups at the members of the partner, once it runs.
func (f *Fleet) Copies() map[string]backup.Place {
	p := trustOf(f.state()).Partner
	if p == nil || p.Epoch == "" || f.o.Cluster.Network == nil || backup.IsTrial(f.state()) {
		return nil
	}
	all := map[string]backup.Place{}
	for name, address := range p.Members {
		all[fmt.Sprintf("%s of cluster %s", name, p.Name)] = f.client(address).place()
	}
	return all
}

package recovery

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/wait"
)

// Several empty machines may start with the same settings. Each writes a claim into the store, and restores only if it then finds no
// other. So at most one restores. If they see each other, all but the first in the order of names withdraw. The claim of the machine that
// restores stays, so a machine that comes later finds it, too.

const (
	claimEvery  = 250 * time.Millisecond
	claimWithin = 5 * time.Second // how long the first waits for the others to withdraw
	turnLasts   = 10 * time.Second
)

// Claim returns nil if no other unattended machine restores the state of a plan. Without a store that takes the claim, it cannot know.
func (r *Restore) Claim(ctx context.Context, p *restore.Plan) error {
	if r.store == nil {
		return nil
	}
	machine := sha256.Sum256([]byte(r.Name + " " + r.Address))
	prefix := fmt.Sprintf("%.8s-restore-%s-", r.request.Cluster, p.Takes.History)
	own := fmt.Sprintf("%s%x.claim", prefix, machine[:8])
	err := r.store.Put(ctx, own, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s at %s restores this history\n", r.Name, r.Address)
		return err
	})
	if err != nil {
		return ctx.Err() // a store may be mounted read-only
	}
	for end := time.Now().Add(claimWithin); ; {
		rivals, err := r.otherClaims(ctx, prefix, own)
		if err != nil || len(rivals) == 0 {
			return err
		}
		if slices.Min(rivals) < own || time.Now().After(end) {
			break
		}
		if !wait.For(ctx, claimEvery) {
			return ctx.Err()
		}
	}
	_ = r.store.Remove(ctx, own) // if it stays, the other machine waits for an operator, too
	return &datadir.Error{Path: p.Takes.Where, Err: restore.ErrNeedsOperator, Why: "is being restored by another machine, or has been"}
}

func (r *Restore) otherClaims(ctx context.Context, prefix, own string) (names []string, err error) {
	files, err := r.store.List(ctx)
	for _, f := range files {
		if strings.HasPrefix(f.Name, prefix) && f.Name != own {
			names = append(names, f.Name)
		}
	}
	return names, err
}

// awaitTurn is for a restore without a store. Machines at the addresses of former members go one after the other, so that the later
// ones find the first running.
func (r *Restore) awaitTurn(ctx context.Context, s *fsm.State) {
	if turn := slices.IndexFunc(s.Members, func(m fsm.Member) bool { return m.Address == r.Address }); turn > 0 {
		wait.For(ctx, time.Duration(turn)*turnLasts)
	}
}

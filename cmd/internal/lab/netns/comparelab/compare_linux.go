package comparelab

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/wait"
)

// startEvery spreads the starts of situations, because a start takes most of their CPU time.
const startEvery = 3 * time.Second

// heaviest is the most jobs that a situation with a crowd counts for. Even a large crowd waits for most of its time.
const heaviest = 4

// compareAll runs the situations, and prints the table.
func compareAll(ctx context.Context, o *options) (err error) {
	if err := internet.CheckPrograms(); err != nil {
		return err
	}
	temporary := o.out == ""
	if temporary {
		o.out, err = os.MkdirTemp("", "comparelab-")
	} else {
		err = os.Mkdir(o.out, 0o700)
	}
	if err != nil {
		return err
	}
	fmt.Fprintln(os.Stderr, "logs are in", o.out)
	outcomes, err := o.runSituations(ctx)
	if err == nil {
		err = report(os.Stdout, outcomes)
	}
	if o.controller == "" {
		fmt.Fprintln(os.Stderr,
			"warning: no client has a controller, so rootd was compared only with fixed limits; name a zerotier-one before 1.16")
	}
	if temporary && (err == nil || errors.Is(err, internet.ErrUnsupported)) {
		return errors.Join(err, os.RemoveAll(o.out))
	}
	return err
}

func (o *options) runSituations(ctx context.Context) ([]outcome, error) {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	outcomes := make([]outcome, len(o.situations))
	jobs := semaphore.NewWeighted(int64(o.jobs))
	var group sync.WaitGroup
	for i := range o.situations {
		s := &o.situations[i]
		weight := int64(min(o.jobs, 1+s.crowd/1000, heaviest))
		if s.runsAlone {
			weight = int64(o.jobs)
		}
		if jobs.Acquire(ctx, weight) != nil {
			break
		}
		group.Go(func() {
			defer jobs.Release(weight)
			outcomes[i] = o.runSituation(ctx, s)
			if errors.Is(outcomes[i].err, internet.ErrUnsupported) {
				abort(outcomes[i].err)
			}
		})
		wait.For(ctx, startEvery)
	}
	group.Wait()
	return outcomes, context.Cause(ctx)
}

// runSituation runs a situation with both roots at the same time, so that both have the same load beside them.
func (o *options) runSituation(ctx context.Context, s *situation) outcome {
	out := outcome{name: s.name, mayFail: s.mayFail}
	var oursErr, theirsErr error
	var group sync.WaitGroup
	group.Go(func() { out.ours, oursErr = o.startWorld(ctx, s, rootdKind) })
	if o.controller != "" && !s.onlyRootd && (!s.subject.tcp || o.relay != "") {
		group.Go(func() { out.theirs, theirsErr = o.startWorld(ctx, s, zeroTierKind) })
	}
	group.Wait()
	out.err = errors.Join(oursErr, theirsErr)
	if ctx.Err() == nil {
		fmt.Fprintf(os.Stderr, "%s %s: %s\n", time.Now().Format(time.TimeOnly), s.name, out.summary())
	}
	return out
}

func (o *options) startWorld(ctx context.Context, s *situation, root string) (*result, error) {
	dir := filepath.Join(o.out, fmt.Sprintf("%s.%s", s.name, root))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	var messages bytes.Buffer
	if err := internet.RunLab(ctx, &messages, o.args(s, root, dir)...); err != nil {
		return nil, fmt.Errorf("with %s: %w: %s", root, err, strings.TrimSpace(messages.String()))
	}
	data, err := os.ReadFile(filepath.Join(dir, resultFile))
	if err != nil {
		return nil, err
	}
	var r result
	return &r, json.Unmarshal(data, &r)
}

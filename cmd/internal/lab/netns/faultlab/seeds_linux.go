package faultlab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
)

// runSeeds runs each seed in a process with its own namespaces, and prints their results together.
func runSeeds(ctx context.Context, o options) (err error) {
	if err := internet.CheckPrograms(); err != nil {
		return err
	}
	temporary := o.out == ""
	if temporary {
		o.out, err = os.MkdirTemp("", "faultlab-")
	} else {
		o.out, err = filepath.Abs(o.out)
	}
	if err != nil {
		return err
	}
	fmt.Fprintln(os.Stderr, "logs are in", o.out)
	errs := make([]error, len(o.seeds))
	dirs := make([]string, len(o.seeds))
	var group sync.WaitGroup
	for i, seed := range o.seeds {
		dirs[i] = o.seedDir(seed)
		group.Go(func() { errs[i] = startSeed(ctx, &o, seed) })
	}
	group.Wait()
	err = errors.Join(errs...)
	if err == nil {
		err = report(os.Stdout, dirs, o.json)
	}
	if temporary && (err == nil || errors.Is(err, internet.ErrUnsupported)) {
		return errors.Join(err, os.RemoveAll(o.out))
	}
	return err
}

func (o *options) seedDir(seed uint64) string { return filepath.Join(o.out, fmt.Sprint("seed-", seed)) }

func startSeed(ctx context.Context, o *options, seed uint64) error {
	if err := os.MkdirAll(o.out, 0o700); err != nil {
		return err
	}
	if err := os.Mkdir(o.seedDir(seed), 0o700); err != nil {
		return fmt.Errorf("%w; give -dir a new directory", err)
	}
	if err := internet.RunLab(ctx, os.Stderr, append([]string{Name, "-inside", "-dir", o.out}, o.args(seed)...)...); err != nil {
		return fmt.Errorf("seed %d: %w", seed, err)
	}
	return nil
}

// runSeed is the process inside the namespaces. A failure of the lab is a part of its result.
func runSeed(ctx context.Context, o options) error {
	if err := internet.EnterLab(ctx); err != nil {
		return err
	}
	seed := o.seeds[0]
	l := &lab{options: o, seed: seed, dir: o.seedDir(seed)}
	diary, err := os.Create(filepath.Join(l.dir, "lab.log"))
	if err != nil {
		return err
	}
	defer diary.Close()
	l.diary = diary
	l.Trial = faults.New(faults.Options{
		Seed: seed, Machines: machines{l}, Wait: o.wait, Log: io.MultiWriter(diary, os.Stderr), Diary: diary,
		Slow: l.keepState, Broken: l.keepCapture,
	})
	l.result = result{Seed: seed, Dir: l.dir, Repeat: os.Args[0] + " " + Name + " " + strings.Join(o.args(seed), " ")}
	if err := l.run(ctx); err != nil {
		l.result.Error = err.Error()
		l.Printf("the lab cannot go on: %v", err)
	}
	l.result.Steps = l.Steps
	data, err := json.Marshal(l.result)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(l.dir, resultFile), data, 0o600)
}

func (l *lab) run(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	if err := l.build(ctx, fail); err != nil {
		return fmt.Errorf("set-up: %w", err)
	}
	if l.onGlobe() {
		return l.runGlobe(ctx)
	}
	if err := l.start(ctx); err != nil {
		return fmt.Errorf("set-up: %w", err)
	}
	if l.nats > 0 {
		return l.tryNATs(ctx)
	}
	l.Printf("all devices reach each other; relays:%s", l.Routes())
	switch {
	case l.calm > 0:
		return l.stayCalm(ctx)
	case l.restarts > 0:
		return l.restartBesideGuest(ctx)
	}
	return l.dealFaults(ctx)
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/cmd/internal/lab/internet"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// runSeeds runs each seed in a process with its own namespaces, and prints their results together.
func runSeeds(ctx context.Context, o options) (err error) {
	for _, program := range []string{"ip", "nft", "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%w: %s is missing; install iproute2, nftables and util-linux", errUnsupported, program)
		}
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
	if temporary && (err == nil || errors.Is(err, errUnsupported)) {
		return errors.Join(err, os.RemoveAll(o.out))
	}
	return err
}

func (o *options) seedDir(seed uint64) string { return filepath.Join(o.out, fmt.Sprint("seed-", seed)) }

// timerSlack is inherited by all processes of the lab. Otherwise the Go runtime of each wakes thousands of times a second.
const timerSlack = time.Millisecond

func startSeed(ctx context.Context, o *options, seed uint64) error {
	if err := os.MkdirAll(o.out, 0o700); err != nil {
		return err
	}
	if err := os.Mkdir(o.seedDir(seed), 0o700); err != nil {
		return fmt.Errorf("%w; give -dir a new directory", err)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", append([]string{"-inside", "-dir", o.out}, o.args(seed)...)...)
	cmd.Args[0] = os.Args[0]
	cmd.Stderr = os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it writes the results that it has
	// An operator's settings must not lead rootctl to a real cluster.
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "ROOTD_") {
			cmd.Env = append(cmd.Env, variable)
		}
	}
	cmd.Env = append(cmd.Env, "GOMAXPROCS=1") // idle threads would spin, and take the time of other labs
	internet.Isolate(cmd)
	// The kernel ends the child with the thread that started it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0); err != nil {
		return fmt.Errorf("set the timer slack: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("%w: cannot create namespaces: %w; run it as root", errUnsupported, err)
	}
	err := cmd.Wait()
	switch cmd.ProcessState.ExitCode() {
	case 0:
		return nil
	case exitUnsupported:
		return errUnsupported
	}
	return fmt.Errorf("seed %d: %w", seed, err)
}

// runSeed is the process inside the namespaces. A failure of the lab is a part of its result.
func runSeed(ctx context.Context, o options) error {
	if err := checkKernel(ctx); err != nil {
		return fmt.Errorf("%w: %w", errUnsupported, err)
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
	l.result = result{Seed: seed, Dir: l.dir, Repeat: os.Args[0] + " " + strings.Join(o.args(seed), " ")}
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

// checkKernel enters the namespaces, and builds one home to see that the kernel allows all that the lab needs.
func checkKernel(ctx context.Context) error {
	if err := internet.Enter(); err != nil {
		return err
	}
	site, err := new(internet.Internet).AddSite(ctx, "trial", internet.Place{}, internet.Place{})
	if err != nil {
		return err
	}
	_, err = internet.AddHome(ctx, site, internet.Strict, true, true)
	return err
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

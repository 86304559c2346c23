package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/judge"
)

// lab is the run of one seed.
type lab struct {
	options
	seed     uint64
	dir      string
	log      io.Writer // the terminal and the diary
	diary    io.Writer
	gaveUp   bool // the last step ended while a device was out
	random   *rand.Rand
	internet internet.Internet
	members  []*member
	devices  []*device
	networks map[string]string // the ID of each controller's network
	usual    map[string]bool   // what status reports before the first fault
	result   result
	rootd    string // the program that members start with

	distances *distances // nil unless the lab is the globe
	part      string     // of the globe, that runs now

	mu        sync.Mutex // guards what follows, and the traffic of the devices
	world     judge.World
	unplugged map[string]bool
	probes    []*probe
	stalled   time.Duration // in this step
	pinging   bool          // the pairs in the grid of NATs have begun
	weather   []impairment
	losses    *rand.Rand // decides which packets the weather loses
}

// build makes the machines, and the internet between them.
func (l *lab) build(ctx context.Context, fail context.CancelCauseFunc) (err error) {
	l.rootd = filepath.Join(l.bin, "rootd")
	if l.onGlobe() {
		l.losses = rand.New(rand.NewPCG(l.seed, 1))
		l.result.Positions = l.positions
		l.distances, err = loadDistances()
		if err != nil {
			return err
		}
	}
	l.world = judge.World{Members: map[string]*judge.Member{}, Devices: map[string]*judge.Device{}}
	l.unplugged = map[string]bool{}
	l.networks = map[string]string{}
	if err := l.addMembers(ctx); err != nil {
		return err
	}
	if err := l.addDevices(ctx); err != nil {
		return err
	}
	l.internet.Pass = l.pass
	go func() { fail(l.internet.Run(ctx)) }()
	return nil
}

// start starts all programs, and waits until the devices reach each other.
func (l *lab) start(ctx context.Context) error {
	if err := l.startRoots(ctx); err != nil {
		return err
	}
	if l.nats > 0 {
		return l.startClients() // the first ping is a part of the measurement
	}
	if err := l.startDevices(ctx); err != nil {
		return err
	}
	return l.awaitDevices(ctx)
}

func (l *lab) startClients() error {
	for _, d := range l.devices {
		if err := l.installClient(d); err != nil {
			return err
		}
		if err := l.startClient(d); err != nil {
			return err
		}
	}
	return nil
}

// startDevices starts the clients, and their pings and queries.
func (l *lab) startDevices(ctx context.Context) error {
	if err := l.startClients(); err != nil {
		return err
	}
	if err := l.openProbes(); err != nil {
		return err
	}
	go l.ask(ctx)
	return nil
}

// awaitDevices waits until the devices reach each other, and notes what the members report without a fault.
func (l *lab) awaitDevices(ctx context.Context) error {
	if err := l.recoverDevices(ctx, 90*time.Second); err != nil {
		return err
	}
	// The first HELLOs of a new client would hide a fault. After the part "steering", they are long past.
	if l.part == "" {
		if err := sleep(ctx, l.warmUp); err != nil {
			return err
		}
	}
	l.usual = map[string]bool{}
	for _, text := range l.reports(ctx) {
		l.usual[withoutNumbers(text)] = true
	}
	return nil
}

func (l *lab) startRoots(ctx context.Context) error {
	if l.otherRoot != "" {
		return l.startOtherRoot()
	}
	if err := l.foundClusters(ctx); err != nil {
		return err
	}
	return l.createNetworks(ctx)
}

// has reports whether a cluster is a part of this lab.
func (l *lab) has(cluster string) bool {
	switch cluster {
	case bob:
		return l.clusters == 2
	case foreign, home:
		return slices.ContainsFunc(l.deck, func(f fault) bool { return f.needs == needsIsland })
	}
	return true
}

// change changes the world, and with it what the probes expect.
func (l *lab) change(edit func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	edit()
	now := time.Now()
	for _, p := range l.probes {
		p.expect(now, &l.world)
	}
}

func (l *lab) printf(format string, args ...any) {
	fmt.Fprintf(l.log, "%s seed %d: %s\n", time.Now().Format(clockFormat), l.seed, fmt.Sprintf(format, args...))
}

const clockFormat = "15:04:05.000"

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// retry calls try until it succeeds. After the timeout, it returns the last error.
func retry(ctx context.Context, timeout time.Duration, try func() error) error {
	deadline := time.Now().Add(timeout)
	for {
		err := try()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if ended := sleep(ctx, 500*time.Millisecond); ended != nil {
			return errors.Join(ended, err)
		}
	}
}

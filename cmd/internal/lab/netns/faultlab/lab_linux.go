package faultlab

import (
	"context"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// lab is the run of one seed.
type lab struct {
	options
	*faults.Trial // its lock also guards probes, pinging, and the traffic of the devices

	seed     uint64
	dir      string
	diary    io.Writer
	internet internet.Internet
	members  []*member
	devices  []*device
	networks map[string]string // the ID of each controller's network
	result   result
	rootd    string // the program that members start with

	distances *distances // nil unless the lab is the globe
	part      string     // of the globe, that runs now

	probes  []*probe
	pinging bool // the pairs in the grid of NATs have begun
}

const (
	alice, bob    = faults.Alice, faults.Bob
	foreign, home = faults.Foreign, faults.Home

	clientPort  = faults.ClientPort
	clusterPort = 9995
	relayPort   = 443
)

// build makes the machines, and the internet between them.
func (l *lab) build(ctx context.Context, fail context.CancelCauseFunc) (err error) {
	l.rootd = filepath.Join(l.bin, "rootd")
	if l.onGlobe() {
		l.result.Positions = l.positions
		l.distances, err = loadDistances()
		if err != nil {
			return err
		}
	}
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
	if err := l.RecoverDevices(ctx, 90*time.Second); err != nil {
		return err
	}
	// The first HELLOs of a new client would hide a fault. After the part "steering", they are long past.
	if l.part == "" {
		if err := faults.Sleep(ctx, l.warmUp); err != nil {
			return err
		}
	}
	l.NoteUsualReports(ctx)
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
		return slices.ContainsFunc(l.deck, func(f faults.Fault) bool { return f.Needs&faults.NeedsIsland != 0 })
	}
	return true
}

// dealFaults deals the faults of the seed.
func (l *lab) dealFaults(ctx context.Context) error {
	for _, f := range faults.History(l.seed, l.deck, l.count) {
		if err := l.Deal(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

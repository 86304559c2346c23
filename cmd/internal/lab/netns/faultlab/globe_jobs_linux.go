package faultlab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/transport/admin"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// The jobs of an operator. Each is a step, so the rules for pings and names judge it.

// job runs a step, and notes how long the work took.
func (l *lab) job(ctx context.Context, name, what string, work func() error) error {
	var took time.Duration
	err := l.nextStep(ctx, name, faults.Action{What: what, Do: func() error {
		began := time.Now()
		defer func() { took = time.Since(began) }()
		return work()
	}})
	if err == nil {
		l.note(what, took.Round(100*time.Millisecond).String())
	}
	return err
}

// joinUnderPings grows the one member that the devices know to two clusters of six.
func (l *lab) joinUnderPings(ctx context.Context) error {
	for _, m := range l.members[1:] {
		if err := l.job(ctx, "join", m.Name+" joins "+m.Cluster, func() error { return l.joinAndServe(ctx, m) }); err != nil {
			return err
		}
	}
	return l.job(ctx, "join", "all voters vote, and the planet is complete", func() error { return l.awaitClusters(ctx) })
}

func (l *lab) joinAndServe(ctx context.Context, m *member) error {
	if err := l.addToCluster(ctx, m); err != nil {
		return err
	}
	return faults.Retry(ctx, time.Minute, func() error { return m.isUp(ctx) })
}

// upgradeBoth gives Alice the next program. Bob must follow by himself.
func (l *lab) upgradeBoth(ctx context.Context) error {
	err := l.job(ctx, "upgrade", "Alice is upgraded", func() error {
		_, err := l.rootctl(ctx, l.cluster(alice)[0], "upgrade", l.next, "--watch", "20s", "--settle", "5s", "--bake", "20s", "--yes")
		if err != nil {
			return err
		}
		return faults.Retry(ctx, time.Minute, func() error { return l.isUpgraded(ctx, alice) })
	})
	if err != nil {
		return err
	}
	err = l.job(ctx, "upgrade", "Bob follows", func() error {
		return faults.Retry(ctx, 10*time.Minute, func() error { return l.isUpgraded(ctx, bob) })
	})
	if err != nil {
		return err
	}
	l.rootd = l.next
	return l.awaitWhole(ctx)
}

// isUpgraded returns an error unless each member of a cluster has kept a new program.
func (l *lab) isUpgraded(ctx context.Context, cluster string) error {
	if err := faults.Sleep(ctx, sampleEvery); err != nil { // the status asks all members
		return err
	}
	status, err := l.cluster(cluster)[0].admin.UpgradeStatus(ctx)
	if err != nil {
		return err
	}
	for _, m := range status.Members {
		if m.Turn == nil || m.Turn.Outcome != admin.TurnKept {
			return fmt.Errorf("%s has not kept the new program: its turn is %+v; %s", m.Name, m.Turn, m.Follows)
		}
	}
	return nil
}

// restoreAlice loses all machines of Alice with their disks. New ones get their addresses, and the state comes from Bob.
func (l *lab) restoreAlice(ctx context.Context) error {
	members := l.cluster(alice)
	first := members[0]
	key := filepath.Join(l.dir, "recovery.key")
	if err := os.Rename(filepath.Join(first.dir, "recovery.key"), key); err != nil {
		return err
	}
	if _, err := l.operate(ctx, first, "backup", "status"); err != nil {
		return err
	}
	err := l.nextStep(ctx, "restore, loss", faults.Action{What: alice, Hold: faults.Noticed, Do: func() error {
		var lost []*faults.Member
		for _, m := range members {
			lost = append(lost, m.Member)
		}
		err := l.Kill(lost...)
		for _, m := range members {
			err = errors.Join(err, os.Rename(m.dir, m.dir+".lost"))
		}
		return err
	}})
	if err != nil {
		return err
	}
	err = l.job(ctx, "restore", first.Name+" is restored from Bob", func() error {
		source := fmt.Sprintf("%v:%d", l.cluster(bob)[0].site.IPv4(), clusterPort)
		if _, err := l.operate(ctx, first, append([]string{"restore", source, "--recovery-key", key, "--yes"}, first.flags()...)...); err != nil {
			return err
		}
		if err := l.Start(first.Member); err != nil {
			return err
		}
		return faults.Retry(ctx, time.Minute, func() error { return first.isUp(ctx) })
	})
	if err != nil {
		return err
	}
	return l.job(ctx, "restore, joins", "five members join her, and all voters vote", func() error {
		for _, m := range members[1:] {
			if err := l.joinAndServe(ctx, m); err != nil {
				return err
			}
		}
		return l.awaitClusters(ctx)
	})
}

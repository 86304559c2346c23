package faultlab

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

func (l *lab) awaitWhole(ctx context.Context) error {
	if err := faults.Retry(ctx, 2*time.Minute, func() error { return l.whole(ctx) }); err != nil {
		return fmt.Errorf("the clusters are not whole: %w", err)
	}
	return nil
}

// whole returns an error unless all members are up, and as many vote as may.
func (l *lab) whole(ctx context.Context) error {
	for _, m := range l.members {
		list, err := m.admin.Members(ctx)
		if err != nil {
			return fmt.Errorf("%s does not answer: %w", m.Name, err)
		}
		if list.Leader == "" || len(list.Members) != len(l.cluster(m.Cluster)) {
			return fmt.Errorf("%s has no leader, or lacks a member", m.Name)
		}
		voters := 0
		for _, other := range list.Members {
			if other.Status != admin.StatusUp {
				return fmt.Errorf("%s lists %s as %s", m.Name, other.Name, other.Status)
			}
			if other.Role != admin.RoleNonvoter {
				voters++
			}
		}
		if voters < min(len(list.Members), list.MaxVoters) {
			return fmt.Errorf("%s lists only %d voters", m.Name, voters)
		}
	}
	return nil
}

// isUp returns an error unless the member lists itself as up.
func (m *member) isUp(ctx context.Context) error {
	list, err := m.admin.Members(ctx)
	if err != nil {
		return fmt.Errorf("%s does not answer: %w", m.Name, err)
	}
	for _, listed := range list.Members {
		if listed.Name == m.Name && listed.Status == admin.StatusUp {
			return nil
		}
	}
	return fmt.Errorf("%s is not up", m.Name)
}

// memberList returns the members of a cluster, as the first of them that answers lists them.
func (l *lab) memberList(ctx context.Context, cluster string) (list *admin.Members, err error) {
	err = fmt.Errorf("no member of %s runs", cluster)
	for _, m := range l.living(l.cluster(cluster)) {
		list, err = m.admin.Members(ctx)
		if err == nil {
			break
		}
	}
	return list, err
}

// metrics returns the values of metrics that have no labels.
func (m *member) metrics(ctx context.Context, names ...string) ([]int, error) {
	page, err := m.machine.Get(ctx, "http://127.0.0.1:9994/metrics")
	if err != nil {
		return nil, err
	}
	values := make([]int, len(names))
	for i, name := range names {
		value, err := procs.Metrics(page).Value(name)
		if err != nil {
			return nil, err
		}
		values[i] = int(value)
	}
	return values, nil
}

// reports returns the problems in the status of all living members.
func (l *lab) reports(ctx context.Context) (all []string) {
	answers := make(chan []string)
	for _, m := range l.members {
		go func() { answers <- m.reports(ctx) }()
	}
	for range l.members {
		all = append(all, <-answers...)
	}
	slices.Sort(all)
	return all
}

func (m *member) reports(ctx context.Context) (all []string) {
	s, err := m.admin.Status(ctx)
	if err != nil {
		return nil
	}
	for _, text := range slices.Concat(s.Problems, s.Notices) {
		all = append(all, m.Name+": "+text)
	}
	return all
}

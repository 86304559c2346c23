package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/rootd/rootd/transport/admin"
)

// whole returns an error unless all members are up and vote.
func (l *lab) whole(ctx context.Context) error {
	for _, m := range l.members {
		list, err := m.admin.Members(ctx)
		if err != nil {
			return fmt.Errorf("%s does not answer: %w", m.name, err)
		}
		if list.Leader == "" || len(list.Members) != len(l.cluster(m.cluster)) {
			return fmt.Errorf("%s has no leader, or lacks a member", m.name)
		}
		for _, other := range list.Members {
			if other.Status != admin.StatusUp || other.Role == admin.RoleNonvoter {
				return fmt.Errorf("%s lists %s as %s, %s", m.name, other.Name, other.Status, other.Role)
			}
		}
	}
	return nil
}

// reports returns the problems in the status of all living members, except those that they had before the first fault.
func (l *lab) reports(ctx context.Context) (all []string) {
	answers := make(chan []string)
	for _, m := range l.members {
		go func() { answers <- m.reports(ctx) }()
	}
	for range l.members {
		all = append(all, <-answers...)
	}
	slices.Sort(all)
	return slices.DeleteFunc(all, func(text string) bool { return l.usual[withoutNumbers(text)] })
}

func (m *member) reports(ctx context.Context) (all []string) {
	s, err := m.admin.Status(ctx)
	if err != nil {
		return nil
	}
	for _, text := range slices.Concat(s.Problems, s.Notices) {
		all = append(all, m.name+": "+text)
	}
	return all
}

// withoutNumbers lets a report compare equal when only its counts and times differ.
func withoutNumbers(text string) string { return numbers.ReplaceAllString(text, "") }

var numbers = regexp.MustCompile(`\b[0-9]+`)

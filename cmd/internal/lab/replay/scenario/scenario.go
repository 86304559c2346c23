// Package scenario describes a run of the world, for the command replay and for the test that it starts.
package scenario

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
)

// Scenario determines a run, together with the commit.
type Scenario struct {
	Seed   uint64
	Faults string        // the kinds to deal, separated by commas; "": all
	Count  int           // of faults; 0: each kind once
	Keep   []int         // the numbers of the faults that are dealt; empty: all
	Wait   time.Duration // the longest wait for devices after a fault

	Users      int     // of the gateway
	Desks      int     // in the office
	Crowd      int     // idle devices besides those with probes
	InNetworks float64 // the share of the crowd
	Cores      float64 // of each member

	Events    string // that happen to six and six members and the crowd, in place of the faults; see [Scenario.ChosenEvents]
	HalfCores bool   // before the events, the members are left with half of the cores that they need
	// Mesh is the time between two requests of each device of the crowd to a stranger, before and during the events. 0: the crowd is idle.
	Mesh time.Duration

	Story string // the text of a story, which has its own machines and faults; "": the seed chooses the faults

	Without []string // the reasons for which the members send no resets
	Device  string   // the name or address of the device that is traced. It does not change the run
}

// Default returns the scenario of seed 1 without further options.
func Default() Scenario {
	return Scenario{Seed: 1, Wait: 30 * time.Second, Users: 24, Desks: 4, InNetworks: 0.2, Cores: 4}
}

// The limits of a scenario.
const (
	mostFaults = 100_000
	mostUsers  = 10_000
	mostCrowd  = 2_000_000
	mostCores  = 64
)

// Check returns an error for a scenario that cannot run.
func (s *Scenario) Check() error {
	if err := s.checkSizes(); err != nil {
		return err
	}
	if s.Events != "" || s.HalfCores || s.Mesh != 0 {
		return s.checkEvents()
	}
	_, err := s.History()
	return err
}

func (s *Scenario) checkSizes() error {
	switch {
	case s.Count < 0 || s.Count > mostFaults:
		return fmt.Errorf("-count must be at most %d, and not negative", mostFaults)
	case s.Wait < 12*time.Second:
		return errors.New("-wait must be at least 12s, to show an outage of more than 10 s")
	case s.Users < 0 || s.Users > mostUsers:
		return fmt.Errorf("-users must be from 0 to %d", mostUsers)
	case s.Desks < 0 || s.Desks >= homes.MostInALAN:
		return fmt.Errorf("-desks must be from 0 to %d", homes.MostInALAN-1)
	case s.Crowd < 0 || s.Crowd > mostCrowd:
		return fmt.Errorf("-crowd must be from 0 to %d", mostCrowd)
	case !(s.InNetworks >= 0 && s.InNetworks <= 1):
		return errors.New("-in-networks is a share, and must be from 0 to 1")
	case !(s.Cores > 0 && s.Cores <= mostCores):
		return fmt.Errorf("-cores must be above 0, and at most %d", mostCores)
	}
	return nil
}

// Deck returns the kinds of faults that the scenario deals.
func (s *Scenario) Deck() ([]faults.Fault, error) { return faults.Choose(s.Faults, lacks) }

// History returns the faults that the scenario deals.
func (s *Scenario) History() ([]faults.Numbered, error) {
	deck, err := s.Deck()
	if err != nil {
		return nil, err
	}
	count := s.Count
	if count == 0 {
		count = len(deck)
	}
	history := faults.History(s.Seed, deck, count)
	if len(s.Keep) == 0 {
		return history, nil
	}
	if slices.Min(s.Keep) < 1 || slices.Max(s.Keep) > count {
		return nil, fmt.Errorf("-keep may only have the numbers of the faults, from 1 to %d", count)
	}
	return slices.DeleteFunc(history, func(f faults.Numbered) bool { return !slices.Contains(s.Keep, f.Number) }), nil
}

// Dealing returns the scenario that deals just these kinds of faults, in this order.
func (s *Scenario) Dealing(kinds []string) (Scenario, error) {
	only := *s
	distinct := slices.Compact(slices.Sorted(slices.Values(kinds)))
	only.Faults, only.Keep = strings.Join(distinct, ","), nil
	only.Count = len(kinds) * len(distinct) // each round through the deck has each kind
	history, err := only.History()
	for _, f := range history {
		if kept := len(only.Keep); kept < len(kinds) && f.Name == kinds[kept] {
			only.Keep = append(only.Keep, f.Number)
		}
	}
	return only, err
}

func lacks(n faults.Need) string {
	if n&faults.NeedsIsland != 0 {
		return "an upstream, which only the lab and its story have"
	}
	return ""
}

package scenario

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/mesh"
)

// The events of a run at scale.
const (
	LargestDies = "largest-dies"
	LeaderDies  = "leader-dies"
	AliceDies   = "alice-dies"
	Drain       = "drain"
	Upgrade     = "upgrade"
	Join        = "join"
	Restore     = "restore"
)

// AllEvents returns the events in their usual order.
func AllEvents() []string {
	return []string{LargestDies, LeaderDies, AliceDies, Upgrade, Drain, Join, Restore}
}

// ChosenEvents returns the events of the scenario, which names them with commas, or as "all" or "none".
func (s *Scenario) ChosenEvents() []string {
	switch s.Events {
	case "all":
		return AllEvents()
	case "none":
		return nil
	}
	return strings.Split(strings.ReplaceAll(s.Events, " ", ""), ",")
}

func (s *Scenario) checkEvents() error {
	switch {
	case s.Events == "":
		return errors.New("each of -half-cores and -mesh needs -events")
	case s.Mesh < 0 || s.Mesh%mesh.TickEvery != 0:
		return fmt.Errorf("-mesh is %v, but must be whole seconds, such as 15s", s.Mesh)
	case s.Mesh != 0 && s.InNetworks != Default().InNetworks:
		return errors.New("-mesh puts all devices into networks, so it excludes -in-networks")
	case s.Crowd == 0:
		return errors.New("-events needs a -crowd")
	case s.Faults != "" || s.Count != 0 || len(s.Keep) > 0 || s.Device != "" || s.Users != Default().Users || s.Desks != Default().Desks:
		return errors.New("-events excludes -faults, -count, -keep, -users, -desks and -device")
	}
	chosen := s.ChosenEvents()
	for i, name := range chosen {
		if !slices.Contains(AllEvents(), name) {
			return fmt.Errorf("there is no event %q: choose all, none, or some of %s", name, strings.Join(AllEvents(), ","))
		}
		if slices.Contains(chosen[:i], name) {
			return fmt.Errorf("-events has %s twice", name)
		}
	}
	return nil
}

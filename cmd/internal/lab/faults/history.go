package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// Need is a set of things that the machines must have for a fault.
type Need uint8

// The needs of faults.
const (
	NeedsBob          Need = 1 << iota
	NeedsWholeClients      // with TCP, certificates, and sockets that are bound to an address
	NeedsIsland
	NeedsGateway // see [GatewayPlans]
)

// Choose returns the faults that are named in a list with commas. For an empty list it returns all that the machines can carry out.
// lacks returns what the machines lack of some needs, or "".
func Choose(list string, lacks func(Need) string) (deck []Fault, err error) {
	all := All()
	if list == "" {
		return slices.DeleteFunc(all, func(f Fault) bool { return lacks(f.Needs) != "" }), nil
	}
	for name := range strings.SplitSeq(list, ",") {
		name = strings.TrimSpace(name)
		i := slices.IndexFunc(all, func(f Fault) bool { return f.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no fault %q", name)
		}
		if missing := lacks(all[i].Needs); missing != "" {
			return nil, fmt.Errorf("the fault %s needs %s", name, missing)
		}
		deck = append(deck, all[i])
	}
	return deck, nil
}

// Numbered is a fault with its place in a history, counted from 1.
//
// The seed and the number determine the choices of a fault. So these stay the same if other faults are left out, as far as they do not
// depend on where the devices are.
type Numbered struct {
	Number int
	Fault
}

// History returns the first faults of a seed. It goes through the deck again and again, shuffled each time, so that all faults come
// equally often.
func History(seed uint64, deck []Fault, count int) (history []Numbered) {
	random := rand.New(rand.NewPCG(seed, 0))
	for len(history) < count {
		for _, i := range random.Perm(len(deck))[:min(len(deck), count-len(history))] {
			history = append(history, Numbered{len(history) + 1, deck[i]})
		}
	}
	return history
}

package judge

import "fmt"

// Tally counts faults. A fault and its repair count as one.
type Tally struct {
	Dealt   int
	Broken  int // that broke a rule
	Limited int // that met a known limit
}

// Add counts the steps of one seed.
func (t *Tally) Add(steps []Step) {
	dealt, broken, limited := map[int]bool{}, map[int]bool{}, map[int]bool{}
	for _, s := range steps {
		dealt[s.Number] = true
		if len(s.Violations()) > 0 {
			broken[s.Number] = true
		}
		if len(s.KnownLimits()) > 0 {
			limited[s.Number] = true
		}
	}
	t.Dealt += len(dealt)
	t.Broken += len(broken)
	t.Limited += len(limited)
}

func (t *Tally) String() string {
	return fmt.Sprintf("faults: %d, faults that broke a rule: %d, that met a known limit: %d", t.Dealt, t.Broken, t.Limited)
}

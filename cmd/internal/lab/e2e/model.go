package e2e

// values are the fields of an object, as text. An empty field is one that a change does not set, or that an answer does not show.
type values [3]string

const (
	none     = "none" // the value of a field that is not set, and the first field of an object that does not exist
	anyValue = "?"    // the model cannot predict the value, and accepts the next one that it sees
)

// record is an object as an answer shows it.
type record struct {
	values   values
	revision uint64 // rises by one with each change that alters the object; 0: the object has none
}

// state is an object in the model.
type state struct {
	record
	// answering has a bit for each client whose change took effect, and whose answer has not been read yet. So an answer cannot show
	// the object as it was before the change.
	answering uint32
}

// rules report whether an operation can happen in a state, and return the state after it.
type rules func(s state, op *operation) (bool, state)

// strict is what rootd promises. A change with an unknown outcome never ends, so the search may put it after all other operations,
// where it has no visible effect.
func strict(s state, op *operation) (bool, state) {
	if op.kind != kindChange {
		return s.observe(op)
	}
	possible := !op.invalid && (op.requires == "" || op.requires == s.values[0])
	switch {
	case op.outcome == failed, op.outcome == repeated:
		return true, s
	case op.outcome == refused:
		return !possible, s
	case !possible:
		return op.outcome == unknown, s
	}
	before := s.values
	for i, v := range op.sets {
		if v != "" {
			s.values[i] = v
		}
	}
	if s.revision != 0 && s.values != before {
		s.revision++
	}
	if op.answered {
		s.answering |= 1 << op.client
	}
	return true, s
}

func (s state) observe(op *operation) (bool, state) {
	if op.kind == kindAnswer {
		if s.answering&(1<<op.client) == 0 {
			return false, s
		}
		s.answering &^= 1 << op.client
	}
	for i, v := range op.seen.values {
		if v == "" {
			continue
		}
		if s.values[i] != v && s.values[i] != anyValue {
			return false, s
		}
		s.values[i] = v
	}
	return s.revision == 0 || s.revision == op.seen.revision, s
}

// The following rules are weaker. They only name the fault in a history that strict has rejected.

// atMostOnce ignores values. It requires only that the revision does not rise more often than clients sent changes.
func atMostOnce(s state, op *operation) (bool, state) {
	switch {
	case op.mayTakeEffect():
		s.revision++
	case op.kind != kindChange && op.seen.revision > s.revision:
		return false, s
	case op.kind != kindChange && op.seen.revision != 0:
		s.revision = op.seen.revision
	}
	return true, s
}

// ownFieldsOnly lets a change do anything to the fields that it does not set.
func ownFieldsOnly(s state, op *operation) (bool, state) {
	s.revision = 0
	ok, s := strict(s, op)
	if op.mayTakeEffect() {
		for i, v := range op.sets {
			if v == "" {
				s.values[i] = anyValue
			}
		}
	}
	return ok, s
}

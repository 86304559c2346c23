package fsm

import (
	"bytes"
	"errors"
	"slices"
)

// SetOperator allows the owner of a key to use the admin API of all members remotely. Expires 0 revokes that. Expired operators are
// removed when another one is added. There are at most [MaxOperators].
type SetOperator struct {
	KeyHash  KeyHash // not zero
	Name     string  // 1 to 64 bytes
	Expires  int64   // ms since 1970; 0: now
	ReadOnly bool    // may only read
}

// Operator is a remote user of the admin API.
type Operator = SetOperator

// MaxOperators is the largest number of operators in the log.
const MaxOperators = 200

// ErrOperatorsFull is returned if there are already [MaxOperators].
var ErrOperatorsFull = errors.New("there are too many operators: revoke some")

func (*SetOperator) Kind() Kind { return KindOperator }

// Operator returns the operator with the key, unless it has expired at a time in ms since 1970.
func (s *State) Operator(key KeyHash, now int64) (*Operator, bool) {
	i, ok := operatorIndex(s.Operators, key)
	if !ok || now >= s.Operators[i].Expires {
		return nil, false
	}
	return &s.Operators[i], true
}

func operatorIndex(all []Operator, key KeyHash) (int, bool) {
	return slices.BinarySearchFunc(all, key, func(o Operator, key KeyHash) int { return bytes.Compare(o.KeyHash[:], key[:]) })
}

func (c *SetOperator) apply(f *FSM) error {
	i, ok := operatorIndex(f.st.Operators, c.KeyHash)
	if c.Expires <= f.st.Time {
		if ok {
			f.st.Operators = slices.Delete(slices.Clone(f.st.Operators), i, i+1)
		}
		return nil
	}
	next := slices.DeleteFunc(slices.Clone(f.st.Operators), func(o Operator) bool { return o.KeyHash == c.KeyHash || o.Expires <= f.st.Time })
	if len(next) >= MaxOperators {
		return ErrOperatorsFull
	}
	i, _ = operatorIndex(next, c.KeyHash)
	f.st.Operators = slices.Insert(next, i, *c)
	return nil
}

func (c *SetOperator) payload(w *wire) {
	w.keyHash(&c.KeyHash)
	w.time(&c.Expires)
	w.flag(&c.ReadOnly)
	w.text(&c.Name, 1)
}

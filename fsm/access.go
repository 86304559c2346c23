package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// Access defines who may use the root. The zero value admits everybody. It is immutable once it is in a [State].
type Access struct {
	Mode  AccessMode
	Rules []AccessRule // ascending by address; they take precedence over the mode
	sum   sum          // over the rules
	// restricts is false if no device can be refused. On an open root, packets check only this flag.
	restricts bool
}

// AccessMode selects the devices that may use the root without a rule. The numbers are part of the log format.
type AccessMode uint8

// The modes.
const (
	AccessEverybody AccessMode = 0
	AccessNetworks  AccessMode = 1 // devices that are authorized in a network of this cluster
	AccessList      AccessMode = 2 // nobody
)

var accessModes = [...]string{"everybody", "networks", "list"}

func (m AccessMode) String() string { return accessModes[m] }

// ParseAccessMode reads the name of a mode.
func ParseAccessMode(s string) (AccessMode, bool) {
	i := slices.Index(accessModes[:], s)
	return AccessMode(max(0, i)), i >= 0
}

// AccessRule admits or refuses one device.
type AccessRule struct {
	Address vl1.Address
	Verdict AccessVerdict
	Since   int64  // ms since 1970; 0 in an entry: the time of the entry
	Note    string // at most 64 bytes
}

// AccessVerdict is what a rule decides. The numbers are part of the log format.
type AccessVerdict uint8

// The verdicts.
const (
	AccessForget AccessVerdict = 0 // removes the rule; only in an entry
	AccessAllow  AccessVerdict = 1
	AccessDeny   AccessVerdict = 2
)

var accessVerdicts = [...]string{"forget", "allow", "deny"}

func (v AccessVerdict) String() string { return accessVerdicts[v] }

// ParseAccessVerdict reads the name of a verdict.
func ParseAccessVerdict(s string) (AccessVerdict, bool) {
	i := slices.Index(accessVerdicts[:], s)
	return AccessVerdict(max(0, i)), i >= 0
}

// CheckAccessNote returns why a text cannot be the note of a rule, or nil.
func CheckAccessNote(s string) error {
	if why := checkText(s, 0); why != "" {
		return errors.New(why)
	}
	return nil
}

const (
	MaxAccessRules = 50_000 // the largest number of rules
	MaxAccessEntry = 1000   // the largest number of rules in one entry

	maxAccessBlock = 1 + MaxAccessRules*(vl1.AddressLen+1+8+1+maxText)
)

// ErrAccess is wrapped when a [SetAccess] is refused.
var ErrAccess = errors.New("access not changed")

// SetAccess changes who may use the root.
type SetAccess struct {
	// Restore is zero, or identifies a [Restore] in progress. In a restore, the changes apply to an empty [Access], which takes effect when
	// the restore ends.
	Restore RestoreID
	SetMode bool
	Mode    AccessMode
	Rules   []AccessRule // ascending by address, at most MaxAccessEntry
}

func (*SetAccess) Kind() Kind { return KindAccess }

func (c *SetAccess) payload(w *wire) {
	w.bytes(c.Restore[:])
	w.flag(&c.SetMode)
	c.Mode.wire(w)
	w.need(c.SetMode || c.Mode == 0, "access mode without its flag")
	list(w, 2, &c.Rules, 0, MaxAccessEntry, func(r *AccessRule) { r.wire(w) })
	ascending(w, c.Rules, func(r *AccessRule) vl1.Address { return r.Address })
}

func (m *AccessMode) wire(w *wire) {
	if num(w, 1, m); *m > AccessList {
		w.fail("unknown access mode")
		*m = 0
	}
}

func (r *AccessRule) wire(w *wire) {
	w.address(&r.Address)
	num(w, 1, &r.Verdict)
	w.need(r.Verdict <= AccessDeny, "unknown verdict on a device")
	w.time(&r.Since)
	w.text(&r.Note, 0)
	w.need(r.Verdict != AccessForget || r.Since == 0 && r.Note == "", "a rule that is removed has a time or a note")
}

func (c *SetAccess) apply(f *FSM) error {
	if c.Restore == (RestoreID{}) {
		next, err := f.st.Access.with(c, f.st.Time)
		f.st.Access = next
		return err
	}
	s := f.staged
	if s == nil || s.id != c.Restore {
		return errRestoreAborted
	}
	s.at = f.st.Time
	next, err := cmp.Or(s.access, new(Access)).with(c, f.st.Time)
	s.access = &next
	return err
}

// with returns a changed copy, or a itself with an error.
func (a *Access) with(c *SetAccess, now int64) (Access, error) {
	next := Access{Mode: a.Mode, sum: a.sum}
	if c.SetMode {
		next.Mode = c.Mode
	}
	next.Rules = make([]AccessRule, 0, len(a.Rules)+len(c.Rules))
	old := a.Rules
	for _, r := range c.Rules {
		i, known := findRule(old, r.Address)
		next.Rules = append(next.Rules, old[:i]...)
		if old = old[i:]; known {
			next.sum.minus(hashWire(old[0].wire))
			old = old[1:]
		}
		if r.Verdict == AccessForget {
			continue
		}
		if r.Since == 0 || r.Since > now {
			r.Since = now
		}
		next.sum.plus(hashWire(r.wire))
		next.Rules = append(next.Rules, r)
	}
	next.Rules = append(next.Rules, old...)
	if len(next.Rules) > MaxAccessRules {
		return *a, fmt.Errorf("%w: %d devices would be on the list, at most %d", ErrAccess, len(next.Rules), MaxAccessRules)
	}
	next.updateRestricts()
	return next, nil
}

// updateRestricts computes whether any device can be refused.
func (a *Access) updateRestricts() {
	a.restricts = a.Mode != AccessEverybody || slices.ContainsFunc(a.Rules, func(r AccessRule) bool { return r.Verdict == AccessDeny })
}

// Empty reports whether nothing was ever set, or everything was reset.
func (a *Access) Empty() bool { return a.Mode == AccessEverybody && len(a.Rules) == 0 }

// Equal reports whether two values have the same mode and the same rules.
func (a *Access) Equal(b *Access) bool { return a.Mode == b.Mode && a.sum == b.sum }

// Rule returns the rule for a device.
func (a *Access) Rule(of vl1.Address) (*AccessRule, bool) {
	i, ok := findRule(a.Rules, of)
	if !ok {
		return nil, false
	}
	return &a.Rules[i], true
}

func findRule(rules []AccessRule, a vl1.Address) (int, bool) {
	return slices.BinarySearchFunc(rules, a, func(r AccessRule, a vl1.Address) int { return cmp.Compare(r.Address, a) })
}

// Restricts reports whether [State.Refuses] can be true for any device.
func (s *State) Restricts() bool { return s.Access.restricts }

// Refuses reports whether a device may not use the root. Roots of the planet and controllers of this cluster always may. It does not wait
// or allocate. Any goroutine.
func (s *State) Refuses(a vl1.Address) bool {
	if !s.Access.restricts {
		return false
	}
	if r, ok := s.Access.Rule(a); ok {
		return r.Verdict == AccessDeny && !s.isRootOrController(a)
	}
	switch s.Access.Mode {
	case AccessNetworks:
		return !s.Networks.Authorizes(a) && !s.isRootOrController(a)
	case AccessList:
		return !s.isRootOrController(a)
	}
	return false
}

// Guest reports whether a device may use the root only because it is open to everybody. Any goroutine.
func (s *State) Guest(a vl1.Address) bool {
	return s.Access.Mode == AccessEverybody && !s.IsOwn(a)
}

// AccessVersion is comparable. For states with the same version, [State.Refuses] and [State.Guest] give the same results.
type AccessVersion struct {
	mode    AccessMode
	sum     sum
	planet  *Planet
	devices network.Admissions
}

// AccessVersion returns a value that changes whenever the result of [State.Refuses] can change.
func (s *State) AccessVersion() AccessVersion {
	return AccessVersion{s.Access.Mode, s.Access.sum, s.Planet, s.Networks.Admissions()}
}

// MayAskController reports whether a device may ask for the configuration of a network, although it may not use the root otherwise: a
// device must ask before it can be authorized.
func (s *State) MayAskController(a vl1.Address) bool {
	r, ok := s.Access.Rule(a)
	return s.Access.Mode == AccessNetworks && !(ok && r.Verdict == AccessDeny)
}

// isRootOrController reports whether an address belongs to a root of the planet, or to a controller of this cluster.
func (s *State) isRootOrController(a vl1.Address) bool {
	if a == s.Cluster.Root.Address {
		return true
	}
	if s.Planet != nil {
		for i := range s.Planet.World.Roots {
			if s.Planet.World.Roots[i].Identity.Address == a {
				return true
			}
		}
	}
	_, ok := s.Networks.Controller(a)
	return ok
}

// WithAccess returns the state as it would be after a change of access, for previews.
func (s *State) WithAccess(c *SetAccess) (*State, error) {
	next, err := s.Access.with(c, s.Time)
	if err != nil {
		return nil, err
	}
	st := *s
	st.Access = next
	return &st, nil
}

// write encodes the payload of the snapshot block: the mode, then the rules.
func (a *Access) write(w *wire) {
	if a.Empty() {
		return
	}
	a.Mode.wire(w)
	for i := range a.Rules {
		a.Rules[i].wire(w)
	}
}

func (a *Access) read(b []byte) error {
	w := wire{b: b}
	w.need(a.Empty(), "second block of access rules")
	a.Mode.wire(&w)
	for len(w.b) > 0 {
		var r AccessRule
		r.wire(&w)
		w.need(r.Verdict != AccessForget, "access rule without a verdict")
		a.Rules = append(a.Rules, r)
		a.sum.plus(hashWire(r.wire))
	}
	ascending(&w, a.Rules, func(r *AccessRule) vl1.Address { return r.Address })
	w.need(len(a.Rules) <= MaxAccessRules && !a.Empty(), "too many access rules, or none")
	a.updateRestricts()
	return w.end()
}

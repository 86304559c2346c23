package records

import (
	"encoding/json"
	"fmt"
	"iter"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// asDocuments is the Level of the collections that feature level 4 keeps in documents. A new one has [fsm.RecordsLevel] or more.
const asDocuments = 4

// Collection declares the records of one type. A T is stored as JSON, and embeds [Row] unless the collection is a [Single].
type Collection[T any] struct {
	Name       string // in the log; it never changes
	Noun       string // for people, in the singular
	Level      uint16 // the feature level that it needs
	PerNetwork bool   // each record belongs to a network, and is deleted with it
	// Limit is the number of records, for each network if they belong to one. 0 means none, and is for records that take access away.
	Limit int
	// SealedAs returns the label of a record's secret, which T holds as [Sealed]. nil: it has none.
	SealedAs func(key string) string

	// Label returns what people call one record. nil: its key. Describe returns its contents in a line, without secrets.
	Label    func(*T) string
	Describe func(*T) string

	// Merge returns the record after a restore if it existed then, and exists now. nil: see the [Rule].
	Merge func(now, then *T) *T
	// Revive returns the record after a restore if it existed then, and is gone now. nil: see the [Rule].
	Revive func(then *T) *T
	// Opens returns who gets in if a record changes, or "". now is nil if the record is new.
	Opens func(now, next *T) string
	// File puts the record of a network into network files. Its key must be the network's ID.
	File *FileTable[T]
	// Audit says which changes of a record the audit log shows. It shows none of a collection with the rule [Bookkeeping].
	Audit AuditScope

	rule Rule
}

// Row is the place of a record in its collection.
type Row struct {
	Key     string        `json:"-"`
	Network vl2.NetworkID `json:"-"`
}

func (r *Row) row() *Row { return r }

// rowOf returns the row in a value, or an empty one if it has none.
func rowOf(value any) *Row {
	if r, ok := value.(interface{ row() *Row }); ok {
		return r.row()
	}
	return new(Row)
}

// Text is the type of a record that is not JSON.
type Text string

// declared is a [Collection] of any type.
type declared interface {
	name() string
	restoreRule() Rule
	check(*record.Record) error
	title(*record.Record) string
	describe(*record.Record) string
	merge(now, then *record.Record) *record.Record
	revive(then *record.Record) *record.Record
	opens(now, next *record.Record) string
	auditedChange(before, after *record.Record) *admin.ChangedObject
	fileTable() *netadmin.FileTable
}

// collections has all declarations, by name. It does not change after the program has started.
var collections = map[string]declared{}

// declare adds a collection. The rule is an argument of its own, so that nobody can forget it.
func declare[T any](rule Rule, c Collection[T]) *Collection[T] {
	c.rule = rule
	collections[c.Name] = &c
	return &c
}

func (c *Collection[T]) name() string      { return c.Name }
func (c *Collection[T]) restoreRule() Rule { return c.rule }

// Source is where records are read: a [Tx], or [In] a state.
type Source interface {
	set() *record.Set
	noteRead(record.Condition)
	noteUnreadable(error)
}

// In returns the records of a state.
func In(s *fsm.State) Source { return stateSource{s} }

type stateSource struct{ *fsm.State }

func (s stateSource) set() *record.Set        { return s.Records }
func (stateSource) noteRead(record.Condition) {}
func (stateSource) noteUnreadable(error)      {} // see [Checker]

func (c *Collection[T]) decode(r *record.Record) (*T, error) {
	value := new(T)
	if text, isText := any(value).(*Text); isText {
		*text = Text(r.Value)
		return value, nil
	}
	if err := json.Unmarshal([]byte(r.Value), value); err != nil {
		return nil, fmt.Errorf("the %s in the log cannot be read: %w", joinWords(c.Noun, r.Key), err)
	}
	*rowOf(value) = Row{r.Key, r.Network}
	return value, nil
}

// encode returns the record of a value. It keeps the fields of the old record that this version does not know.
func (c *Collection[T]) encode(value *T, old *record.Record) record.Record {
	row := rowOf(value)
	r := record.Record{Collection: c.Name, Key: row.Key, Network: row.Network}
	if text, isText := any(value).(*Text); isText {
		r.Value = string(*text)
		return r
	}
	encoded := marshal(value)
	if old != nil {
		if understood, err := c.decode(old); err == nil {
			encoded = keepUnknown(encoded, []byte(old.Value), marshal(understood))
		}
	}
	r.Value = string(encoded)
	return r
}

func (c *Collection[T]) check(r *record.Record) error {
	_, err := c.decode(r)
	return err
}

func (c *Collection[T]) read(from Source, key string) *record.Record {
	from.noteRead(record.Condition{Collection: c.Name, Key: key})
	return from.set().Get(c.Name, key)
}

// Has reports whether a record exists, even if it cannot be read.
func (c *Collection[T]) Has(from Source, key string) bool { return c.read(from, key) != nil }

// Get returns a copy of a record, or nil. A record that cannot be read grants nothing: the result is nil, and a transaction fails.
func (c *Collection[T]) Get(from Source, key string) *T {
	r := c.read(from, key)
	if r == nil {
		return nil
	}
	value, err := c.decode(r)
	if err != nil {
		from.noteUnreadable(err)
	}
	return value
}

// All yields the records that can be read, by key. A transaction then depends on the whole collection, so keep that for small ones.
func (c *Collection[T]) All(from Source) iter.Seq[*T] {
	from.noteRead(record.Condition{Collection: c.Name, Whole: true})
	return c.decodeAll(from.set().In(c.Name))
}

// InNetwork yields the records of a network that can be read, by key.
func (c *Collection[T]) InNetwork(s *fsm.State, id vl2.NetworkID) iter.Seq[*T] {
	return c.decodeAll(s.Records.InNetwork(c.Name, id))
}

// From yields the records that can be read, from a key on.
func (c *Collection[T]) From(s *fsm.State, key string) iter.Seq[*T] {
	return c.decodeAll(s.Records.From(c.Name, key))
}

// Any reports whether the collection has a record.
func (c *Collection[T]) Any(s *fsm.State) bool {
	for range s.Records.In(c.Name) {
		return true
	}
	return false
}

func (c *Collection[T]) decodeAll(all iter.Seq[*record.Record]) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for r := range all {
			if value, err := c.decode(r); err == nil && !yield(value) {
				return
			}
		}
	}
}

// IsFull reports whether no record can be added for a network, or for the cluster if id is 0. Members that add at the same moment may
// exceed the limit by one each, unless they have read the whole collection.
func (c *Collection[T]) IsFull(from Source, id vl2.NetworkID) bool {
	return c.Limit > 0 && from.set().Count(c.Name, id) >= c.Limit
}

// Put adds or replaces a record. The transaction fails if there is no room for it.
func (c *Collection[T]) Put(tx *Tx, value *T) {
	row := rowOf(value)
	old := c.read(tx, row.Key)
	r := c.encode(value, old)
	switch {
	case c.PerNetwork != (row.Network != 0):
		tx.fail(fmt.Errorf("a %s cannot belong to network %s", c.Noun, row.Network))
	case tx.State.Feature() < c.Level:
		why := fmt.Sprintf("a %s needs feature level %d, and the cluster uses %d", c.Noun, c.Level, tx.State.Feature())
		tx.fail(admin.Refuse("", why, "rootctl upgrade finalize"))
	case old == nil && c.IsFull(tx, row.Network):
		tx.fail(admin.Refuse("", fmt.Sprintf("there is no room for another %s: the limit is %d", c.Noun, c.Limit), "remove one first"))
	case len(r.Value) > record.MaxValue || len(r.Key) > record.MaxKey:
		why := fmt.Sprintf("the %s has %d KiB, and the limit is %d", c.Noun, (len(r.Key)+len(r.Value))>>10+1, record.MaxValue>>10)
		tx.fail(admin.Refuse("", why, "make it shorter"))
	default:
		tx.change(r)
	}
}

// Delete removes a record, if it exists.
func (c *Collection[T]) Delete(tx *Tx, key string) {
	if c.Has(tx, key) {
		tx.change(record.Record{Collection: c.Name, Key: key})
	}
}

// Sealed is a secret that only the members can read.
type Sealed []byte

func sealedAs(label string) func(string) string { return func(string) string { return label } }

// Seal seals the secret of a record.
func (c *Collection[T]) Seal(with Key, key string, secret []byte) Sealed {
	return with.Seal(c.SealedAs(key), secret)
}

// Open returns the secret of a record.
func (c *Collection[T]) Open(with Key, key string, sealed Sealed) ([]byte, error) {
	return with.Open(c.SealedAs(key), sealed)
}

// Single is a collection with one record, which has no key.
type Single[T any] struct{ *Collection[T] }

func declareSingle[T any](rule Rule, c Collection[T]) Single[T] {
	c.Limit = 1
	return Single[T]{declare(rule, c)}
}

// Read returns a copy of the record, or the zero value.
func (s Single[T]) Read(from Source) *T {
	if value := s.Get(from, ""); value != nil {
		return value
	}
	return new(T)
}

// Clear removes the record.
func (s Single[T]) Clear(tx *Tx) { s.Delete(tx, "") }

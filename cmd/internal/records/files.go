package records

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2"
)

// FileTable is the table that the record of a network has in network files. Its keys are the record's JSON fields.
type FileTable[T any] struct {
	Name string
	// Prepare brings a value into the form in which it is stored, and checks it. If stored is false, the network gets no record.
	Prepare func(s *fsm.State, n *network.Entry, value *T) (stored bool, err error)
	// NoteAuthor, if set, is called with each change. before and after are nil if the network has no record.
	NoteAuthor func(tx *Tx, id vl2.NetworkID, before, after *T, author string)
}

// Store sets the record of a network, in a collection that has a [FileTable]. So commands and files check it in the same way.
func (c *Collection[T]) Store(tx *Tx, n *network.Entry, value *T, author string) error {
	*rowOf(value) = RowOf(n.ID)
	stored, err := c.File.Prepare(tx.State, n, value)
	if err != nil {
		return err
	}
	if !stored {
		value = nil
	}
	c.replace(tx, n.ID, value, author)
	return nil
}

// replace is [Collection.Store] without its checks. A value of nil removes the record.
func (c *Collection[T]) replace(tx *Tx, id vl2.NetworkID, value *T, author string) {
	if note := c.File.NoteAuthor; note != nil && tx.State.Feature() >= network.AuthorsLevel {
		note(tx, id, c.Get(tx, id.String()), value, author)
	}
	if value == nil {
		c.Delete(tx, id.String())
	} else {
		c.Put(tx, value)
	}
}

// FileTables returns the tables that network files have for records.
func FileTables() (all []netadmin.FileTable) {
	for _, name := range slices.Sorted(maps.Keys(collections)) {
		if t := collections[name].fileTable(); t != nil {
			all = append(all, *t)
		}
	}
	return all
}

func (c *Collection[T]) fileTable() *netadmin.FileTable {
	if c.File == nil {
		return nil
	}
	return &netadmin.FileTable{
		Name: c.File.Name, Collection: c.Name, Keys: jsonFields(reflect.TypeFor[T]()),
		SetAs: func(author string, s *fsm.State, n *network.Entry, fields json.RawMessage) ([]fsm.Command, error) {
			value, tx := new(T), Begin(s)
			if err := input.JSON(fields, value); err != nil {
				return nil, err
			}
			if err := admin.CheckValue(value, c.Get(In(s), n.ID.String())); err != nil {
				return nil, err
			}
			if err := c.Store(tx, n, value, author); err != nil {
				return nil, err
			}
			return tx.Commands()
		},
	}
}

func jsonFields(t reflect.Type) (names []string) {
	for _, field := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" && name != "-" {
			names = append(names, name)
		}
	}
	return names
}

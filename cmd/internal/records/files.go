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
)

// FileTable is the table that the record of a network has in network files. Its keys are the record's JSON fields.
type FileTable[T any] struct {
	Name string
	// Prepare brings a value into the form in which it is stored, and checks it. If stored is false, the network gets no record.
	Prepare func(s *fsm.State, n *network.Entry, value *T) (stored bool, err error)
}

// Store sets the record of a network, in a collection that has a [FileTable]. So commands and files check it in the same way.
func (c *Collection[T]) Store(tx *Tx, n *network.Entry, value *T) error {
	*rowOf(value) = RowOf(n.ID)
	stored, err := c.File.Prepare(tx.State, n, value)
	if stored {
		c.Put(tx, value)
	} else {
		c.Delete(tx, n.ID.String())
	}
	return err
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
		Set: func(s *fsm.State, n *network.Entry, fields json.RawMessage) ([]fsm.Command, error) {
			value, tx := new(T), Begin(s)
			if err := input.JSON(fields, value); err != nil {
				return nil, err
			}
			if err := admin.CheckValue(value, c.Get(In(s), n.ID.String())); err != nil {
				return nil, err
			}
			if err := c.Store(tx, n, value); err != nil {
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

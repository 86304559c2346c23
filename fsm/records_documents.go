package fsm

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/vl2"
)

// Below [RecordsLevel], members of the previous release share the log, and know only documents. So the documents are the state, and the
// records a view of them. The entry that raises the level makes the view the state: no member is ever between the two.

// ErrDocumentFull is wrapped when a change needs more room than feature level 4 has.
var ErrDocumentFull = errors.New("the log has no room for this before the upgrade is finalized")

func creationTimes(networks *network.Set) record.Networks {
	return func(id vl2.NetworkID) (int64, bool) {
		n, exists := networks.Network(id)
		if !exists {
			return 0, false
		}
		return n.Created, true
	}
}

// splitDocuments makes the records from the documents, if the feature level needs that.
func (s *State) splitDocuments(networks *network.Set) {
	if s.Feature() >= RecordsLevel {
		return
	}
	var all []record.Record
	for _, d := range s.Documents {
		records, _ := record.Split(d.Name, d.Text, creationTimes(networks)) // see UnreadableDocuments
		all = append(all, records...)
	}
	s.Records = (*record.Set)(nil).With(all...)
}

// replaceRecordsOf changes the records of a document whose text changes.
func (s *State) replaceRecordsOf(name, old, next string, networks *network.Set) error {
	changes, _ := record.Split(name, old, creationTimes(networks)) // an unreadable text had no records
	for i := range changes {
		changes[i].Value = ""
	}
	added, err := record.Split(name, next, creationTimes(networks))
	if err != nil && s.Feature() >= RecordsLevel { // older members take any text
		return err
	}
	s.Records = s.Records.With(append(changes, added...)...)
	return nil
}

// dropSplitDocuments ends the migration. Documents that are unknown or unreadable stay, so nothing is lost.
func (s *State) dropSplitDocuments() {
	s.Documents = slices.DeleteFunc(slices.Clone(s.Documents), func(d Document) bool {
		_, err := record.Split(d.Name, d.Text, creationTimes(s.Networks))
		return record.IsDocument(d.Name) && err == nil
	})
}

// UnreadableDocuments returns an error for each document that should hold records, and cannot be read.
func (s *State) UnreadableDocuments() (all []error) {
	for _, d := range s.Documents {
		if _, err := record.Split(d.Name, d.Text, creationTimes(s.Networks)); err != nil {
			all = append(all, err)
		}
	}
	return all
}

// changeDocuments returns the commands that make an edit in documents. A condition becomes a command that replaces a text by itself.
func (s *State) changeDocuments(e *record.Edit) ([]Command, error) {
	changed := map[string]bool{} // all documents that the edit depends on
	for _, c := range e.Conditions {
		for _, name := range record.DocumentsOf(c.Collection, c.Key) {
			changed[name] = false
		}
	}
	next := s.Records.With(e.Changes...)
	for _, r := range s.Records.ChangesTo(next) {
		names := record.DocumentsOf(r.Collection, r.Key)
		if len(names) == 0 {
			return nil, s.levelTooLow("a record of "+r.Collection, RecordsLevel)
		}
		changed[names[0]] = true
	}
	var commands []Command
	for _, name := range slices.Sorted(maps.Keys(changed)) {
		text := s.Document(name)
		if changed[name] {
			if _, err := record.Split(name, text, creationTimes(s.Networks)); err != nil {
				return nil, fmt.Errorf("a change would lose what cannot be read: %w", err)
			}
			text = record.Join(name, next, creationTimes(s.Networks))
		}
		if len(text) > MaxDocument {
			return nil, fmt.Errorf("%w: %q may have %d KiB", ErrDocumentFull, name, MaxDocument>>10)
		}
		commands = append(commands, s.ReplaceDocument(name, text))
	}
	return commands, nil
}

// sameNetworks reports whether two sets have the same networks, whatever their settings.
func sameNetworks(a, b *network.Set) bool {
	inA, _ := a.Len()
	inB, _ := b.Len()
	for n := range a.Networks() {
		if other, exists := b.Network(n.ID); !exists || other.Created != n.Created {
			return false
		}
	}
	return inA == inB
}

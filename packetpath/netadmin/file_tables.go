package netadmin

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/netfile"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// FileTable is a table of network files that a record holds: a JSON object, with the ID of its network as the key.
type FileTable struct {
	Name       string
	Collection string
	Keys       []string
	// Set returns the commands that give a network a record with the values of a file, or none if they ask for that.
	Set func(s *fsm.State, n *network.Entry, fields json.RawMessage) ([]fsm.Command, error)
	// SetAs is used in place of Set if it is not nil. It also gets the author of the change.
	SetAs func(author string, s *fsm.State, n *network.Entry, fields json.RawMessage) ([]fsm.Command, error)
}

func (t *FileTable) set(author string, s *fsm.State, n *network.Entry, fields json.RawMessage) ([]fsm.Command, error) {
	if t.SetAs != nil {
		return t.SetAs(author, s, n, fields)
	}
	return t.Set(s, n, fields)
}

// SetFileTables adds tables to network files. Call it before the admin API runs.
func (svc *Service) SetFileTables(all []FileTable) { svc.fileTables = all }

func (t *FileTable) syntax() netfile.Table { return netfile.Table{Name: t.Name, Keys: t.Keys} }

// fieldsIn returns the fields of a network's record, or nil.
func (t *FileTable) fieldsIn(s *fsm.State, id vl2.NetworkID) map[string]any {
	if r := s.Records.Get(t.Collection, id.String()); r != nil {
		return netfile.Fields(r.Value)
	}
	return nil
}

// formatTables returns the tables of a network. It has none while members of the previous release may have to read the file.
func (svc *Service) formatTables(s *fsm.State, id vl2.NetworkID) (text string) {
	for _, t := range svc.fileTables {
		if s.Feature() >= fsm.RecordsLevel {
			fields := t.fieldsIn(s, id)
			if n, _ := s.Networks.Network(id); s.Feature() >= network.ClosedPolicyLevel { // older members read only numbers
				nameTags(fields, describeLogged(n.Network))
			}
			text += t.syntax().Format(fields)
		}
	}
	return text
}

// tableSteps returns the commands for the tables in the file. after is the state after all other steps.
func (p *filePlan) tableSteps(after *fsm.State) (all []fsm.Command, err error) {
	n, _ := after.Networks.Network(p.id)
	for _, t := range p.svc.fileTables {
		fields, err := p.file.Table(t.Name)
		if err == nil && fields != nil {
			fields, err = numberTags(fields, describeLogged(n.Network))
		}
		switch {
		case err != nil:
			return nil, badFile(p.file.TableError(t.Name, err))
		case fields == nil || reflect.DeepEqual(netfile.Fields(string(fields)), t.fieldsIn(after, p.id)):
			continue
		case after.Feature() < fsm.RecordsLevel:
			return nil, admin.Refuse("", fmt.Sprintf("[%s] needs feature level %d", t.Name, fsm.RecordsLevel), "rootctl upgrade finalize")
		}
		commands, err := t.set(p.author, after, n, fields)
		if refused, ok := errors.AsType[*admin.Error](err); ok {
			return nil, admin.Refuse("", p.file.TableError(t.Name, errors.New(refused.Why)).Error(), refused.Hint)
		} else if err != nil {
			return nil, badFile(p.file.TableError(t.Name, err))
		}
		all = append(all, commands...)
	}
	return all, nil
}

// A record stores the tags that it gives as numbers. A file has their names, because a new network may number the same values differently.

// tagItems returns the objects in the list "tags" of a table.
func tagItems(fields map[string]any) (all []map[string]any) {
	list, _ := fields[netfile.KeyTags].([]any)
	for _, item := range list {
		if object, ok := item.(map[string]any); ok {
			all = append(all, object)
		}
	}
	return all
}

// nameTags replaces "id" and "value" by "tag", such as "role=staff", where that text reads back as the same numbers.
func nameTags(fields map[string]any, n *admin.Network) {
	for _, item := range tagItems(fields) {
		var tag admin.DeviceTag
		b, _ := json.Marshal(item) // it was read from JSON
		if json.Unmarshal(b, &tag) != nil {
			continue
		}
		text := n.TagNames(tag)
		if again, err := n.ParseTag(text); err == nil && again == tag {
			delete(item, "id")
			delete(item, "value")
			item["tag"] = text
		}
	}
}

// numberTags is the inverse of [nameTags].
func numberTags(table json.RawMessage, n *admin.Network) (json.RawMessage, error) {
	fields := netfile.Fields(string(table))
	for _, item := range tagItems(fields) {
		text, isNamed := item["tag"].(string)
		if !isNamed {
			continue
		}
		if item["id"] != nil || item["value"] != nil {
			return nil, fmt.Errorf("tag %s: write its name or its numbers, not both", text)
		}
		tag, err := n.ParseTag(text)
		if err != nil {
			return nil, err
		}
		delete(item, "tag")
		item["id"], item["value"] = tag.ID, tag.Value
	}
	return json.Marshal(fields)
}

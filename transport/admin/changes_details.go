package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2"
)

// ChangeDetails is what differs between the states before and after a change.
type ChangeDetails struct {
	Objects []ChangedObject `json:"objects"`
	Omitted int             `json:"omitted,omitempty"` // further objects, for which the record has no room
}

// ChangedObject is a network, a device or another object that a change has added, changed or removed.
type ChangedObject struct {
	Kind   string `json:"kind"`           // such as "network", "device" or "invitation"
	Action string `json:"action"`         // "added", "changed" or "removed"
	ID     string `json:"id,omitempty"`   // of a network, or the address of a device
	Name   string `json:"name,omitempty"` // after the change, unless that has removed it
	// Network is the network that the object is, or belongs to.
	Network     vl2.NetworkID `json:"network,omitzero"`
	NetworkName string        `json:"network_name,omitempty"`
	Fields      []FieldChange `json:"fields,omitempty"`
}

// Kinds of a [ChangedObject].
const (
	ObjectNetwork = "network"
	ObjectDevice  = "device"
)

// FieldChange is a field with its values as text. An empty value means that the field is not set.
type FieldChange struct {
	Field  string `json:"field"`
	Before string `json:"before,omitempty"`
	After  string `json:"after,omitempty"`
	// Withheld is true if the values are not recorded, because they may hold a secret or are too large.
	Withheld bool `json:"withheld,omitempty"`
}

// The fields of a network that hold a text which rootctl network rules set accepts. A change has at most one of them.
const (
	FieldPolicy = "policy" // the network has a policy before or after the change; the other value may be rules
	FieldRules  = "rules"
)

// RulesOf returns how the policy or the rules of a network have changed, or nil if they have not. d may be nil.
func (d *ChangeDetails) RulesOf(id vl2.NetworkID) *FieldChange {
	if d == nil {
		return nil
	}
	for _, o := range d.Objects {
		if o.Kind != ObjectNetwork || o.Network != id {
			continue
		}
		for i, f := range o.Fields {
			if f.Field == FieldPolicy || f.Field == FieldRules {
				return &o.Fields[i]
			}
		}
	}
	return nil
}

// mention reports whether any name, ID or value has a part that is given in lower case. d may be nil.
func (d *ChangeDetails) mention(part string) bool {
	has := func(texts ...string) bool {
		return slices.ContainsFunc(texts, func(text string) bool { return containsLower(text, part) })
	}
	return d != nil && slices.ContainsFunc(d.Objects, func(o ChangedObject) bool {
		inFields := slices.ContainsFunc(o.Fields, func(f FieldChange) bool { return has(f.Field, f.Before, f.After) })
		return inFields || has(o.Kind, o.ID, o.Name, o.NetworkName) || o.Network != 0 && has(o.Network.String())
	})
}

// Limits of a summary, which must fit into one line.
const (
	summaryObjects = 3
	summaryFields  = 3
	summaryValue   = 40 // bytes
)

// Summary describes the first objects in one line, such as
//
//	network office (8056c2e21c000001), device laptop (aa00000001): state waiting → authorized
func (d *ChangeDetails) Summary() string {
	var parts []string
	var lastNetwork vl2.NetworkID
	for _, o := range d.Objects[:min(len(d.Objects), summaryObjects)] {
		title := o.Title()
		if o.Network == lastNetwork {
			title = o.ownTitle()
		}
		parts, lastNetwork = append(parts, title+": "+o.summary()), o.Network
	}
	if more := len(d.Objects) + d.Omitted - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}

// Title names the object and its network.
func (o *ChangedObject) Title() string {
	if o.Network == 0 || o.Kind == ObjectNetwork {
		return o.ownTitle()
	}
	return objectTitle(ObjectNetwork, o.NetworkName, o.Network.String()) + ", " + o.ownTitle()
}

func (o *ChangedObject) ownTitle() string { return objectTitle(o.Kind, o.Name, o.ID) }

func objectTitle(kind, name, id string) string {
	if name != "" && id != "" {
		return fmt.Sprintf("%s %s (%s)", kind, input.Clip(name), id)
	}
	return strings.TrimSpace(kind + " " + name + id)
}

func (o *ChangedObject) summary() string {
	isNewDevice := o.Kind == ObjectDevice && o.Action == RecordAdded // whether it is authorized matters more than that it is new
	if o.Action != RecordChanged && !isNewDevice {
		return o.Action
	}
	var parts []string
	for _, f := range o.Fields[:min(len(o.Fields), summaryFields)] {
		parts = append(parts, f.summary())
	}
	if more := len(o.Fields) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("%d more", more))
	}
	return strings.Join(parts, ", ")
}

func (f *FieldChange) summary() string {
	isLong := max(len(f.Before), len(f.After)) > summaryValue || strings.Contains(f.Before+f.After, "\n")
	if f.Withheld || isLong {
		return f.Field + " changed"
	}
	return fmt.Sprintf("%s %s → %s", f.Field, cmp.Or(f.Before, "none"), cmp.Or(f.After, "none"))
}

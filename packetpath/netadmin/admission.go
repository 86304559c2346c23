package netadmin

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Admission lets a device in without an operator.
type Admission struct {
	Name      string // unless the device has one; it gets a number if it is in use
	Vouched   bool   // an operator has chosen the name, so it may be one that the policy gives rights
	Tags      []admin.DeviceTag
	Untag     []uint32      // IDs of tags that it loses, unless they are in Tags
	For       time.Duration // 0: without an end
	Ephemeral bool
	Owner     string // "": it keeps the one that it has
	Note      string // unless the device has one; it needs [network.InventoryLevel]

	// The following need [network.GrantsLevel]. Without a Kind, the terms replace the settings of the device, and are not a grant.
	Kind         network.GrantKind
	From         string // see [network.Grant]
	Account      string // of the Owner
	Capabilities []uint32
	Bridge       bool
	Groups       []string // of the Owner
	RuleAuthor   string   // see [network.Grant]; it needs [network.AuthorsLevel]
	// Granted are the tags of the device that came with an access for which it has no grant, because that began below the level.
	Granted []vl2.Tag
}

// Admit returns the command that admits a device of a state. The log refuses it with [network.ErrChanged] if the device has changed since.
func (svc *Service) Admit(state *fsm.State, d *network.Device, a *Admission) fsm.Command {
	return a.Command(state, d, svc.date())
}

// Command is [Service.Admit] at a time, in ms since 1970.
func (a *Admission) Command(state *fsm.State, d *network.Device, now int64) fsm.Command {
	grant := network.Grant{Kind: a.Kind, From: a.From, Since: now, Ephemeral: a.Ephemeral, Capabilities: a.Capabilities, Bridge: a.Bridge}
	grant.Tags = each(a.Tags, func(t admin.DeviceTag) vl2.Tag { return vl2.Tag(t) })
	grant.Groups, grant.RuleAuthor = a.Groups, a.RuleAuthor
	if a.For != 0 {
		grant.Until = now + a.For.Milliseconds()
	}
	change := network.DeviceChange{Set: network.DeviceName | network.DeviceOwner | network.DeviceRevision}
	change.To = *d.WithGrants(append(a.keptGrants(d, now), grant))
	if a.Owner != "" {
		change.To.Owner, change.To.Account = a.Owner, a.Account
	}
	if a.Note != "" && d.Note == "" && state.Feature() >= network.InventoryLevel {
		change.Set, change.To.Note = change.Set|network.DeviceNote, a.Note
	}
	if n, ok := state.Networks.Network(d.Network); ok && d.Name == "" {
		change.To.Name, _ = a.FreeName(state.Networks, n.Network)
	}
	if a.Kind != network.SetByHand && state.Feature() >= network.GrantsLevel {
		change.Set |= network.DeviceGrants | network.DeviceAccount
	} else {
		change.Set |= network.DeviceAuthorized | network.DeviceTags | network.DeviceUntil | network.DeviceEphemeral
		change.To.Until, change.To.Ephemeral = grant.Until, grant.Ephemeral
	}
	return fsm.Devices{DeviceChanges: network.DeviceChanges{change}}
}

// FreeName is [names.Free] for the name of the admission. A device that names itself does not get a name that the policy, a route
// or a record has.
func (a *Admission) FreeName(set *network.Set, n *network.Network) (name, key string) {
	p, _ := reach.Policy(n) // one with a mistake gives no rights
	return names.FreeExcept(set, n, a.Name, func(name string) bool {
		isReferredTo := (p != nil && p.Names(name)) || routeNames(n, name) || names.RecordsLeadTo(n, name)
		return isReferredTo && (!a.Vouched || name != a.Name)
	})
}

// keptGrants returns the grants of a device that stay beside the new one.
func (a *Admission) keptGrants(d *network.Device, now int64) []network.Grant {
	grants := d.Reasons()
	hand := &grants[0]
	hand.Tags = slices.DeleteFunc(slices.Clone(hand.Tags), func(t vl2.Tag) bool {
		return slices.Contains(a.Untag, t.ID) || slices.Contains(a.Granted, t)
	})
	if len(grants) > 1 && len(a.Granted) > 0 {
		grants[1].Tags = a.Granted
	}
	return slices.DeleteFunc(grants, func(g network.Grant) bool {
		renewed := g.Kind == network.FromSignIn && a.Kind == network.FromSignIn
		byPublicNetwork := g.Kind == network.FromOperator && !d.Edited
		return g.Ended(now) || renewed || byPublicNetwork
	})
}

// ErrNotAsking is returned for a device that has not asked for a network in the last minutes.
var ErrNotAsking = errors.New("it is not asking for this network")

// Asking returns what the members know of a device that is asking for a network now.
func (svc *Service) Asking(ctx context.Context, id vl2.NetworkID, a vl1.Address) (*admin.Device, error) {
	nets := svc.view.State().Networks
	n, exists := nets.Network(id)
	d, known := nets.Device(id, a)
	if exists && known && d.HasKey {
		if described := svc.DescribeDevice(n, d, svc.seen(ctx, n, a, a)); described.Online {
			return &described, nil
		}
	}
	return nil, ErrNotAsking
}

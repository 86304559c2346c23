package devicetable

import (
	"net/netip"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// Row is one device. A zero value stands for an empty cell.
type Row struct {
	Number  int // as a spreadsheet shows it
	Address vl1.Address
	Name    string
	IPs     []netip.Addr
	// SharedIPs are held in turns with other devices. It is empty but not nil if the cell says none.
	SharedIPs []netip.Addr
	// Identity is the only one that may use the address. Tables from ZeroTier Central have it.
	Identity *vl1.Identity
	// Tags and Capabilities stay text, because only the rules of a network give them a meaning.
	Tags, Capabilities               string
	Authorized, Bridge, NoAutoAssign Choice

	Owner, Note  string
	WatchSeconds *uint32 // 0 ends the watch
	// KeepsNote is set if the note comes from a column that an inventory has for its own purposes, such as "description". It is then only
	// for a device without a note.
	KeepsNote bool
}

// column is a kind of column.
type column int

const (
	columnAddress column = iota
	columnName
	columnIP
	columnIPv4
	columnIPv6
	columnAuthorized
	columnTags
	columnCapabilities
	columnBridge
	columnNoAutoAssign
	columnOwner
	columnNote
	columnWatch
	columnSharedIP
	columnKinds
)

// titles are the headers of each kind of column, as [titleKey] returns them. If a table has several of one kind, the first in this list
// wins: beside "node id", "address" is a street or an IP address.
var titles = [columnKinds][]string{
	columnAddress: {
		"nodeid", "nodeaddress", "zerotieraddress", "zerotierid", "zerotiernodeid", "ztaddress", "ztid", "memberid", "memberaddress",
		"address", "addr", "deviceaddress", "deviceid", "id", "node", "member", "device",
	},
	columnName: {"name", "devicename", "membername", "nodename", "hostname", "computername", "host", "computer", "device", "label"},
	columnIP: {
		"managedips", "managedip", "zerotierip", "ztip", "ipassignments", "assignedips", "assignedip", "staticip",
		"ip", "ips", "ipaddress", "ipaddresses", "ipaddr",
	},
	columnIPv4: {"ipv4", "ipv4address", "ip4"},
	columnIPv6: {"ipv6", "ipv6address", "ip6"},
	columnAuthorized: {
		"authorized", "authorised", "authorize", "authorise", "isauthorized", "configauthorized", "authorization", "authorisation",
		"auth", "approved", "allowed", "enabled",
	},
	columnTags:         {"tags", "tag"},
	columnCapabilities: {"capabilities", "capability", "caps"},
	columnBridge:       {"bridge", "activebridge"},
	columnNoAutoAssign: {"noautoassign", "noautoassignips"},
	columnOwner:        {"owner", "owneremail"},
	columnNote:         {"note", "notes", "description", "comment", "comments", "remark", "remarks"},
	columnWatch:        {"watch"},
	columnSharedIP:     {"sharedip", "sharedips", "sharedaddresses"},
}

// written are the headers of the columns that [Writer] writes.
var written = [columnKinds]string{
	columnAddress: "address", columnName: "name", columnIP: "ip", columnAuthorized: "authorized",
	columnTags: "tags", columnCapabilities: "capabilities", columnBridge: "bridge", columnNoAutoAssign: "no_auto_assign",
	columnOwner: "owner", columnNote: "note", columnWatch: "watch", columnSharedIP: "shared_ip",
}

// switchColumn connects a column of yes and no with its setting.
type switchColumn struct {
	column  column
	cell    func(*Row) *Choice
	setting func(*admin.DeviceSettings) *bool
}

// switches are read, written and imported alike. A written table has them in this order.
var switches = []switchColumn{
	{columnBridge, func(r *Row) *Choice { return &r.Bridge }, func(d *admin.DeviceSettings) *bool { return &d.Bridge }},
	{columnNoAutoAssign, func(r *Row) *Choice { return &r.NoAutoAssign }, func(d *admin.DeviceSettings) *bool { return &d.NoAutoAssign }},
}

// ApplySwitches sets the settings that are a plain yes or no, such as the bridge, and marks those that it has changed. An empty cell keeps
// its setting.
func (r *Row) ApplySwitches(c *admin.DeviceChange) {
	for _, s := range switches {
		setting := s.setting(&c.DeviceSettings)
		if next := s.cell(r).Or(*setting); next != *setting {
			*setting = next
			c.Mark(setting)
		}
	}
}

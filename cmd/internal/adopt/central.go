package adopt

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

type object = map[string]any

// CentralNetwork is a network as the legacy or the new API of ZeroTier Central returns it.
type CentralNetwork struct {
	ID vl2.NetworkID
	// HasMembers is false if nothing shows who is in the network. Taking it over would lose all devices.
	HasMembers bool

	record   object
	members  []object
	flowRule object // of the new API; may be nil
}

// Name returns its name at Central.
func (c *CentralNetwork) Name() string {
	config, _ := c.record["config"].(object)
	return cmp.Or(loose.String(config["name"], ""), loose.String(c.record["name"], ""))
}

// origin is what a network from Central keeps in its extra fields.
type origin struct {
	MovedFrom   vl2.NetworkID `json:"movedFrom"`
	Description string        `json:"description,omitempty"`
}

// MovedFrom returns the ID that a network had at Central, or 0.
func MovedFrom(n *admin.NetworkSettings) vl2.NetworkID {
	var o origin
	if json.Unmarshal(n.Extra, &o) != nil {
		return 0 // it has no extra fields, or those of a front end
	}
	return o.MovedFrom
}

// SuccessorID returns the ID for a network of Central. It depends only on the old one, so two runs at once do not make two networks.
func SuccessorID(old vl2.NetworkID, controller vl1.Address, taken func(vl2.NetworkID) bool) vl2.NetworkID {
	for sum := sha256.Sum256([]byte(old.String())); ; sum = sha256.Sum256(sum[:]) {
		number := 1 + binary.BigEndian.Uint32(sum[:])%(1<<24-1)
		if id := vl2.MakeNetworkID(controller, number); !taken(id) {
			return id
		}
	}
}

// Successor is a network of Central with its new ID.
type Successor struct {
	admin.Adopted
	// LacksRules is true if its rules could not be taken over. No frame passes then, so no device should move yet.
	LacksRules bool
}

// Successor converts the network. Its warnings name all that is not taken over. It fails if it would have to guess who gets in.
func (c *CentralNetwork) Successor(id vl2.NetworkID) (*Successor, error) {
	top := newFields(c.record)
	config := top.object("config")
	record := controllerRecord(top, config)
	rules := c.readRules(top, config)
	description := top.text("description")
	top.skip("id", "totalMemberCount", "stats")
	config.skip("id", "nwid")
	isSSO := config.object("ssoConfig").flag("enabled")
	if err := cmp.Or(top.err(), rules.err); err != nil {
		return nil, centralError{fmt.Errorf("network %s: %w", c.ID, err)}
	}
	s := &Successor{Change: *controllerapi.ReadNetwork(record, nil), LacksRules: rules.missing}
	n := &s.Adopted
	n.ID = id
	record["rules"] = nil // they have their own warnings
	warnOfNetwork(n, record)
	rules.apply(n)
	n.Extra, _ = json.Marshal(origin{c.ID, clip(n, "its description", description)}) // plain data
	n.Mark(&n.Extra)
	slices.Sort(n.Set)
	n.Set = slices.Compact(n.Set)
	if err := c.readMembers(n, isSSO); err != nil {
		return nil, centralError{fmt.Errorf("network %s: %w", c.ID, err)}
	}
	c.renumber(n)
	if total, ok := c.memberCount(); ok && total > uint64(len(n.Devices)) {
		warn(n, "Central counts %d members, and only %d were read", total, len(n.Devices))
	}
	if unused := top.unused(); len(unused) > 0 {
		warn(n, "fields that are not taken over: %s", strings.Join(unused, ", "))
	}
	return s, nil
}

// memberCount returns how many members Central counts in the network, if the record of either API has that.
func (c *CentralNetwork) memberCount() (total uint64, ok bool) {
	if stats, isNew := c.record["stats"].(object); isNew {
		return loose.ExactUint(stats["totalDevices"], 1<<32)
	}
	return loose.ExactUint(c.record["totalMemberCount"], 1<<32)
}

// controllerRecord returns the settings of a network as ZeroTier's controller stores them.
func controllerRecord(top, config *fields) object {
	record := object{
		"name":    cmp.Or(config.text("name"), top.text("name")),
		"private": config.flagOr("private", true), "enableBroadcast": config.flagOr("enableBroadcast", true),
		"ipAssignmentPools": slices.Concat(
			config.list("ipAssignmentPools"), config.list("v4IpAssignmentPools"), config.list("v6IpAssignmentPools"),
		),
	}
	for _, key := range []string{"mtu", "multicastLimit"} {
		if value := config.take(key); value != nil {
			record[key] = value
		}
	}
	routes := config.list("routes")
	for _, family := range []string{"v4", "v6"} {
		mode := object{}
		for _, given := range []*fields{config.object(family + "AssignMode"), config.object(family + "AssignmentMode")} {
			for _, kind := range []string{"zt", "6plane", "rfc4193"} {
				mode[kind] = given.flag(kind) || mode[kind] == true
			}
		}
		record[family+"AssignMode"] = mode
		subnet := config.text(family + "Subnet") // the new API does not list it as a route
		isSubnet := func(route any) bool { m, _ := route.(object); return m["target"] == subnet }
		if subnet != "" && !slices.ContainsFunc(routes, isSubnet) {
			routes = slices.Insert(slices.Clone(routes), 0, any(object{"target": subnet}))
		}
	}
	dns := config.object("dns")
	record["routes"], record["dns"] = routes, object{"domain": dns.text("domain"), "servers": dns.list("servers")}
	return record
}

// renumber follows the IPv6 addresses that come from the ID of the network.
func (c *CentralNetwork) renumber(n *admin.Adopted) {
	if !n.Assign.RFC4193 && !n.Assign.SixPlane {
		return
	}
	warn(n, "6PLANE and RFC 4193 addresses come from the ID of the network, and change; so do its routes and DNS servers that use them")
	next := map[netip.Addr]netip.Addr{}
	for i := range n.Devices {
		d := &n.Devices[i]
		next[c.ID.RFC4193(d.Address).Addr()] = n.ID.RFC4193(d.Address).Addr()
		next[c.ID.SixPlane(d.Address).Addr()] = n.ID.SixPlane(d.Address).Addr()
		d.Addresses = slices.DeleteFunc(d.Addresses, func(ip netip.Addr) bool { return next[ip].IsValid() })
	}
	for i := range n.Routes {
		n.Routes[i].Via = cmp.Or(next[n.Routes[i].Via], n.Routes[i].Via)
	}
	for i, server := range n.DNS.Servers {
		n.DNS.Servers[i] = cmp.Or(next[server], server)
	}
}

// clip cuts a description, so that it fits into the extra fields whatever JSON makes of it.
func clip(n *admin.Adopted, what, text string) string {
	const most = 2000
	if len(text) > most {
		warn(n, "%s is cut to %d bytes", what, most)
		return strings.ToValidUTF8(text[:most], "")
	}
	return text
}

// centralError is the error for an answer of Central that cannot be read exactly.
type centralError struct{ error }

func (centralError) Hint() string {
	return "use the answers of Central as they come, such as by curl -o FILE; in PowerShell, ConvertTo-Json needs -Depth 20"
}

// fields reads an object, and remembers what was not read. A value of the wrong type is an error, and never a default.
type fields struct {
	prefix   string
	left     object
	children []*fields
	wrong    error
}

func newFields(m object) *fields { return &fields{left: maps.Clone(m)} }

func (f *fields) has(key string) bool { return f.left[key] != nil }

func (f *fields) take(key string) any {
	value := f.left[key]
	delete(f.left, key)
	return value
}

func (f *fields) skip(keys ...string) {
	for _, key := range keys {
		delete(f.left, key)
	}
}

func takeAs[T any](f *fields, key, kind string) T {
	value := f.take(key)
	typed, ok := value.(T)
	if !ok && value != nil && f.wrong == nil {
		f.wrong = fmt.Errorf("%s%s is %q, and must be %s", f.prefix, key, input.Clip(fmt.Sprint(value)), kind)
	}
	return typed
}

func (f *fields) text(key string) string { return takeAs[string](f, key, "a text") }
func (f *fields) list(key string) []any  { return takeAs[[]any](f, key, "a list") }
func (f *fields) flag(key string) bool   { return takeAs[bool](f, key, "true or false") }

func (f *fields) flagOr(key string, otherwise bool) bool {
	isGiven := f.has(key)
	return f.flag(key) || !isGiven && otherwise
}

func (f *fields) object(key string) *fields {
	if list, isList := f.left[key].([]any); isList && len(list) == 0 { // ZeroTier's controller writes that for no DNS
		f.skip(key)
	}
	child := newFields(takeAs[object](f, key, "an object"))
	child.prefix = f.prefix + key + "."
	f.children = append(f.children, child)
	return child
}

func (f *fields) err() error {
	err := f.wrong
	for _, child := range f.children {
		err = cmp.Or(err, child.err())
	}
	return err
}

// unused returns the names of the fields that have a value, and were not read.
func (f *fields) unused() (names []string) {
	for key, value := range f.left {
		if !slices.Contains([]string{"<nil>", "", "0", "false", "[]", "map[]"}, fmt.Sprint(value)) {
			names = append(names, strings.Trim(fmt.Sprintf("%q", f.prefix+input.Clip(key)), `"`))
		}
	}
	for _, child := range f.children {
		names = append(names, child.unused()...)
	}
	slices.Sort(names)
	return names
}

package controllerapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/internal/rulejson"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// networkDefaults are fields of ZeroTier's controller that rootd does not use. Imported values replace these defaults.
var networkDefaults = object{
	"authTokens": []any{nil}, "authorizationEndpoint": "", "clientId": "", "ssoEnabled": false,
}

// computed are fields that a request cannot set, because they are derived or temporary. Clients send them back with the rest of a record.
var computed = map[string]bool{
	"id": true, "nwid": true, "objtype": true, "creationTime": true, "revision": true, "clock": true, "lastModified": true,
	// of networks
	"rulesSource": true, "authorizationEndpoint": true, "clientId": true, "ssoEnabled": true,
	"authorizedMemberCount": true, "activeMemberCount": true, "totalMemberCount": true, "meta": true,
	// of devices
	"address": true, "identity": true, "lastAuthorizedCredential": true, "lastAuthorizedCredentialType": true, "lastAuthorizedTime": true,
	"lastDeauthorizedTime": true, "vMajor": true, "vMinor": true, "vRev": true, "vProto": true, "ssoExempt": true, "physicalAddr": true,
	"recentLog": true, "lastRequestMetaData": true, "authenticationURL": true, "authenticationClientID": true, "authenticationExpiryTime": true,
	"remoteTraceTarget": true, "remoteTraceLevel": true, // ZeroTier's controller resets these at the device's next request
}

// Default and limits of the certificate window, in seconds.
const (
	defaultWindow = 30 * 60
	minWindow     = 5 * 60
	maxWindow     = 2 * 60 * 60
)

// networkRecord returns a network as the API writes it.
func networkRecord(n *admin.Network) object {
	m := unpack(n.Extra, networkDefaults)
	m["id"], m["nwid"], m["objtype"], m["creationTime"], m["revision"] = n.ID, n.ID, "network", n.Created.UnixMilli(), n.Revision
	m["name"], m["private"], m["enableBroadcast"], m["mtu"], m["multicastLimit"] = n.Name, !n.Public, n.Broadcast, n.MTU, n.MulticastLimit
	m["v4AssignMode"] = object{"zt": n.Assign.IPv4}
	m["v6AssignMode"] = object{"6plane": n.Assign.SixPlane, "rfc4193": n.Assign.RFC4193, "zt": n.Assign.IPv6}
	routes, pools := make([]object, len(n.Routes)), make([]object, len(n.Pools))
	for i, r := range n.Routes {
		if routes[i] = (object{"target": r.Target, "via": nil}); r.Via.IsValid() {
			routes[i]["via"] = r.Via
		}
	}
	for i, p := range n.Pools {
		pools[i] = object{"ipRangeStart": p.First, "ipRangeEnd": p.Last}
	}
	m["routes"], m["ipAssignmentPools"], m["dns"] = routes, pools, []any{}
	if n.DNS.Domain != "" || len(n.DNS.Servers) > 0 {
		m["dns"] = object{"domain": n.DNS.Domain, "servers": append([]netip.Addr{}, n.DNS.Servers...)}
	}
	tags, capabilities := make([]object, len(n.Tags)), make([]object, len(n.Capabilities))
	for i := range n.Tags {
		tags[i] = object{"id": n.Tags[i].ID, "default": n.Tags[i].Default}
	}
	for i := range n.Capabilities {
		c := &n.Capabilities[i]
		capabilities[i] = object{"id": c.ID, "default": c.Default, "rules": c.Rules}
	}
	m["rules"], m["tags"], m["capabilities"], m["rulesSource"] = n.Rules, tags, capabilities, n.RulesSource
	if n.Policy != "" {
		m["rulesSource"] = "# This network has a policy, which front ends cannot change: rootctl network policy show prints it.\n"
	}
	if m["remoteTraceTarget"], m["remoteTraceLevel"] = nil, n.TraceLevel; n.TraceTarget != 0 {
		m["remoteTraceTarget"] = n.TraceTarget
	}
	// ZeroTier's controller has these two only if they are set. An older rootd stored them with the extras, where they have no effect.
	delete(m, "relays")
	delete(m, "certificateTimeoutWindowSize")
	if len(n.Relays) > 0 {
		m["relays"] = n.Relays
	}
	if seconds := cmp.Or(n.CertificateWindowSeconds, defaultWindow); seconds != defaultWindow {
		m["certificateTimeoutWindowSize"] = 1000 * seconds
	}
	return m
}

// unpack returns the fields that front ends stored, on top of the defaults.
func unpack(extra json.RawMessage, defaults object) object {
	m := maps.Clone(defaults)
	kept := map[string]json.RawMessage{}
	_ = json.Unmarshal(extra, &kept) // empty, or a valid object
	for key, v := range kept {
		m[key] = v
	}
	return m
}

// ReadNetwork converts the body of a request, or a network file of ZeroTier's controller, to a change. was is the current network, or nil if
// it is new.
func ReadNetwork(body map[string]any, was *admin.Network) *admin.Change {
	c := &admin.Change{}
	if was == nil {
		was = &admin.Network{Broadcast: true, MulticastLimit: 32}
		c.Broadcast, c.Rules, c.Set = true, vl2.AcceptAll(), []string{"broadcast", "rules"} // as in ZeroTier's controller, all frames pass
	}
	c.Assign, c.TraceTarget, c.TraceLevel = was.Assign, was.TraceTarget, was.TraceLevel
	for key, v := range body {
		if set, _ := readSetting(c, key, v, was); set != "" {
			c.Set = append(c.Set, set)
		}
	}
	if was.RulesSource != "" && (slices.Contains(c.Set, "rules") || slices.Contains(c.Set, "tags") || slices.Contains(c.Set, "capabilities")) {
		c.Set = append(c.Set, "rules_source") // the stored source text no longer matches the rules
	}
	if c.Extra = networkExtras(body).add(was.Extra); !bytes.Equal(c.Extra, was.Extra) {
		c.Set = append(c.Set, "extra")
	}
	slices.Sort(c.Set)
	c.Set = slices.Compact(c.Set)
	return c
}

// networkExtras returns the fields of a body that only front ends understand.
func networkExtras(body map[string]any) extras {
	extra := extras{}
	for key, v := range body {
		switch _, known := readSetting(&admin.Change{}, key, nil, &admin.Network{}); {
		case key == "authTokens":
			extra[key] = nil // anything but an object removes the tokens
			if tokens, ok := v.(map[string]any); ok {
				extra[key] = tokens
			}
		case !known && !computed[key]:
			extra[key] = v
		}
	}
	return extra
}

// readSetting reads one field. It returns the name of the changed setting ("": no change), and whether rootd supports the field. A value of
// the wrong type selects the default, as in ZeroTier's controller.
func readSetting(c *admin.Change, key string, v any, was *admin.Network) (set string, known bool) {
	switch key {
	case "name":
		c.Name = text(v)
	case "private":
		c.Public = !loose.Bool(v, true)
		return "public", true
	case "enableBroadcast":
		c.Broadcast = loose.Bool(v, false)
		return "broadcast", true
	case "mtu":
		if c.MTU = uint16(min(max(loose.Uint(v, vl2.DefaultMTU), vl2.MinMTU), vl2.MaxMTU)); c.MTU == was.MTU {
			return "", true
		}
	case "multicastLimit":
		if c.MulticastLimit = uint32(min(loose.Uint(v, 32), 1<<32-1)); c.MulticastLimit == was.MulticastLimit {
			return "", true
		}
		return "multicast_limit", true
	case "certificateTimeoutWindowSize":
		c.CertificateWindowSeconds = uint32(min(max(loose.Uint(v, 1000*defaultWindow)/1000, minWindow), maxWindow))
		return "certificate_window_seconds", true
	case "relays":
		if c.Relays = relays(v); len(c.Relays)+len(was.Relays) == 0 {
			return "", true // the setting needs feature level 4, even if it is empty
		}
	case "v4AssignMode":
		m, _ := v.(map[string]any)
		c.Assign.IPv4 = v == "zt" || loose.Bool(m["zt"], false)
		return "assign", true
	case "v6AssignMode":
		m := modes(v)
		c.Assign.IPv6, c.Assign.RFC4193, c.Assign.SixPlane = loose.Bool(m["zt"], false), loose.Bool(m["rfc4193"], false), loose.Bool(m["6plane"], false)
		return "assign", true
	case "remoteTraceTarget":
		c.TraceTarget, _ = vl1.ParseAddress(loose.String(v, "")) // invalid text means no target
		return "trace", true
	case "remoteTraceLevel":
		c.TraceLevel = uint32(min(loose.Uint(v, 0), 1<<32-1))
		return "trace", true
	case "dns":
		m, ok := v.(map[string]any)
		if !ok {
			return "", true // ZeroTier's controller ignores other types; it returns an empty list if DNS is not set
		}
		c.DNS.Domain, c.DNS.Servers = text(m["domain"]), addresses(m["servers"], vl2.MaxDNSServers)
	case "routes", "ipAssignmentPools", "rules", "tags", "capabilities":
		if l, ok := v.([]any); ok {
			set = readList(c, key, l, was)
		}
		return set, true
	default:
		return "", false
	}
	return key, true
}

// readList reads a setting that is a list. It skips invalid entries.
func readList(c *admin.Change, key string, l []any, was *admin.Network) string {
	switch key {
	case "routes":
		for _, m := range objects(l) {
			if r, ok := route(m); ok && len(c.Routes) < vl2.MaxRoutes {
				c.Routes = append(c.Routes, r)
			}
		}
		return "routes"
	case "ipAssignmentPools":
		for _, m := range objects(l) {
			first, last := address(m["ipRangeStart"]), address(m["ipRangeEnd"])
			if first.IsValid() && first.Is4() == last.Is4() && !last.Less(first) && len(c.Pools) < maxPools {
				c.Pools = append(c.Pools, admin.AddressPool{First: first, Last: last})
			}
		}
		return "pools"
	case "rules":
		if c.Rules = readRules(l); !reflect.DeepEqual(c.Rules, was.Rules) {
			return "rules"
		}
	case "tags":
		c.Tags = readTags(l, was.Tags)
		if !reflect.DeepEqual(c.Tags, was.Tags) {
			return "tags"
		}
	case "capabilities":
		c.Capabilities = readCapabilities(l, was.Capabilities)
		if !reflect.DeepEqual(c.Capabilities, was.Capabilities) {
			return "capabilities"
		}
	}
	return ""
}

// maxPools is the maximum number of address pools in a network.
const maxPools = 64

// readRules returns rules that drop everything if one of them cannot be read. Without that one, the others could accept more.
func readRules(l []any) []vl2.Rule {
	rules, err := rulejson.Read(l)
	if err != nil {
		return []vl2.Rule{{Type: vl2.ActionDrop}}
	}
	return rules
}

// CheckRules returns an error if the rules, tags or capabilities in a network's record cannot be read exactly.
// Call it before [ReadNetwork].
func CheckRules(body map[string]any) error {
	return cmp.Or(rulejson.CheckNetwork(body), checkRuleTypes(ReadNetwork(body, nil)))
}

// checkRuleTypes refuses new rules of the types that clients know, and ZeroTier's controller skips. They would let other frames pass here.
func checkRuleTypes(c *admin.Change) error {
	check := func(place string, rules []vl2.Rule) error {
		i := slices.IndexFunc(rules, func(r vl2.Rule) bool { return r.Type == vl2.ActionPriority || r.Type == vl2.MatchInteger })
		if i < 0 {
			return nil
		}
		return fmt.Errorf("%srule %d: zerotier-one skips %s, and rootd would apply it: remove it", place, i+1, rules[i].Type)
	}
	var err error
	if slices.Contains(c.Set, "rules") {
		err = check("", c.Rules)
	}
	if slices.Contains(c.Set, "capabilities") {
		for _, k := range c.Capabilities {
			err = cmp.Or(err, check(fmt.Sprintf("capability %d: ", k.ID), k.Rules))
		}
	}
	return err
}

// readTags reads tag definitions. Existing tags keep the names that rootctl gave them.
func readTags(l []any, was []admin.NetworkTag) []admin.NetworkTag {
	tags := []admin.NetworkTag{}
	for _, m := range objects(l) {
		t := admin.NetworkTag{ID: uint32(loose.Uint(m["id"], 0))}
		if i := slices.IndexFunc(was, func(w admin.NetworkTag) bool { return w.ID == t.ID }); i >= 0 {
			t.Name, t.Values = was[i].Name, was[i].Values
		}
		if m["default"] != nil {
			t.Default = new(uint32(loose.Uint(m["default"], 0)))
		}
		tags = append(tags, t)
	}
	return lastOf(tags, func(t admin.NetworkTag) uint32 { return t.ID })
}

func readCapabilities(l []any, was []admin.NetworkCapability) []admin.NetworkCapability {
	capabilities := []admin.NetworkCapability{}
	for _, m := range objects(l) {
		rules, _ := m["rules"].([]any)
		c := admin.NetworkCapability{ID: uint32(loose.Uint(m["id"], 0)), Default: loose.Bool(m["default"], false), Rules: readRules(rules)}
		if i := slices.IndexFunc(was, func(w admin.NetworkCapability) bool { return w.ID == c.ID }); i >= 0 {
			c.Name = was[i].Name
		}
		capabilities = append(capabilities, c)
	}
	return lastOf(capabilities, func(c admin.NetworkCapability) uint32 { return c.ID })
}

// lastOf sorts a list by ID. Of entries with the same ID, it keeps the last.
func lastOf[T any](l []T, id func(T) uint32) []T {
	slices.Reverse(l)
	slices.SortStableFunc(l, func(a, b T) int { return cmp.Compare(id(a), id(b)) })
	return slices.CompactFunc(l, func(a, b T) bool { return id(a) == id(b) })
}

func route(m map[string]any) (r admin.NetworkRoute, ok bool) {
	target, err := netip.ParsePrefix(loose.String(m["target"], ""))
	if err != nil {
		return r, false
	}
	if r.Target = target.Masked(); r.Target.Addr().Is4In6() {
		return r, false
	}
	if via := address(m["via"]); via.Is4() == r.Target.Addr().Is4() {
		r.Via = via
	}
	return r, true
}

// relays reads a list of ZeroTier addresses. It skips invalid entries.
func relays(v any) (all []vl1.Address) {
	l, _ := v.([]any)
	for _, v := range l[:min(len(l), vl2.MaxSpecialists)] {
		a, err := vl1.ParseAddress(strings.ToLower(strings.TrimSpace(loose.String(v, ""))))
		if err == nil && !a.Reserved() && !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// modes reads kinds of assignment: an object, or a text such as "rfc4193,zt".
func modes(v any) map[string]any {
	if names, ok := v.(string); ok {
		m := map[string]any{}
		for name := range strings.SplitSeq(names, ",") {
			m[strings.TrimSpace(name)] = true
		}
		return m
	}
	m, _ := v.(map[string]any)
	return m
}

func objects(l []any) []map[string]any {
	var all []map[string]any
	for _, v := range l {
		if m, ok := v.(map[string]any); ok {
			all = append(all, m)
		}
	}
	return all
}

// address reads an IP address and ignores a prefix length. It returns the zero value for anything else.
func address(v any) netip.Addr {
	s, _, _ := strings.Cut(loose.String(v, ""), "/")
	a, err := netip.ParseAddr(strings.TrimSpace(s))
	if err != nil || a.Zone() != "" {
		return netip.Addr{}
	}
	return a.Unmap()
}

func addresses(v any, most int) []netip.Addr {
	all := []netip.Addr{}
	l, _ := v.([]any)
	for _, v := range l {
		if a := address(v); a.IsValid() && !slices.Contains(all, a) && len(all) < most {
			all = append(all, a)
		}
	}
	return all
}

// text reads a name. It removes control characters, and truncates it to what devices accept.
func text(v any) string {
	s := input.ReplaceControls(loose.String(v, ""), false)
	for len(s) > vl2.MaxNameLen {
		_, size := utf8.DecodeLastRuneInString(s)
		s = s[:len(s)-size]
	}
	return s
}

// extras are fields that only front ends understand. They are stored and returned unchanged, except for control characters.
type extras map[string]any

// maxExtras is how many bytes of extras a network or a device can store. ZeroTier's controller stores none.
const maxExtras = 16 << 10

// withoutControls replaces control characters in all texts, as in names. The gate would refuse them, and some front ends crash on
// an error.
func (e extras) withoutControls() extras {
	cleaned := make(extras, len(e))
	for key, v := range e {
		cleaned[input.ReplaceControls(key, true)] = valueWithoutControls(v)
	}
	return cleaned
}

func valueWithoutControls(value any) any {
	switch v := value.(type) {
	case string:
		return input.ReplaceControls(v, true)
	case map[string]any:
		return extras(v).withoutControls()
	case []any:
		cleaned := make([]any, len(v))
		for i := range v {
			cleaned[i] = valueWithoutControls(v[i])
		}
		return cleaned
	}
	return value
}

// patch returns the fields as a JSON object, or nil if there are none.
func (e extras) patch() json.RawMessage {
	if len(e) == 0 {
		return nil
	}
	b, _ := json.Marshal(e.withoutControls()) // they were read from JSON
	return b
}

// add merges the fields of a request into the stored ones. A null value removes a field. If the result is too large, it returns was.
func (e extras) add(was json.RawMessage) json.RawMessage {
	if len(e) == 0 {
		return was
	}
	m := map[string]any{}
	d := json.NewDecoder(bytes.NewReader(was))
	d.UseNumber()
	_ = d.Decode(&m) // empty, or an earlier result of add
	for key, v := range e.withoutControls() {
		m[key] = v
		if v == nil {
			delete(m, key)
		}
	}
	if len(m) == 0 {
		return nil
	}
	b, err := json.Marshal(m)
	if err != nil || len(b) > maxExtras {
		return was
	}
	return b
}

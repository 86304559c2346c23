package adopt

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// memberID returns the address of a member, and its network if the record names it.
func memberID(m object) (vl1.Address, vl2.NetworkID, error) {
	config, _ := m["config"].(object)
	network, node, _ := strings.Cut(loose.String(m["id"], ""), "-")
	if len(network) != 16 {
		network, node = "", ""
	}
	node = cmp.Or(loose.String(m["nodeId"], ""), loose.String(m["deviceId"], ""), node)
	a, err := vl1.ParseAddress(strings.ToLower(node))
	if err != nil || a.Reserved() {
		return 0, 0, fmt.Errorf("%q is not the address of a member", input.Clip(node))
	}
	network = cmp.Or(loose.String(m["networkId"], ""), loose.String(config["nwid"], ""), network)
	if network == "" {
		return a, 0, nil
	}
	id, err := vl2.ParseNetworkID(strings.ToLower(network))
	return a, id, err
}

// centralMember is a member of either API.
type centralMember struct {
	storedDevice
	undecided bool // Central shows that it was never authorized or refused
	signsOn   bool
	lastSeen  uint64
	unused    []string
}

// readMembers gives a network its devices.
func (c *CentralNetwork) readMembers(n *admin.Adopted, isSSO bool) error {
	members := map[vl1.Address]*centralMember{}
	for _, record := range c.members {
		a, _, err := memberID(record)
		if err != nil {
			return err
		}
		m, err := readMember(n, a, record)
		if err != nil {
			return fmt.Errorf("member %s: %w", a, err)
		}
		if other := members[a]; other != nil && !sameJSON(other.DeviceChange, m.DeviceChange) {
			return fmt.Errorf("member %s is there twice, with other values: use only the newest file", a)
		}
		members[a] = m
	}
	var all []*storedDevice
	unused, unpinned, signOn := map[string]bool{}, 0, 0
	for _, a := range slices.Sorted(maps.Keys(members)) {
		m := members[a]
		warnOfDevice(n, &m.storedDevice)
		if m.undecided && !n.Public { // it is prepared, so an invitation can let it in
			m.Set = slices.DeleteFunc(m.Set, func(name string) bool { return name == "authorized" })
		}
		for _, name := range m.unused {
			unused[name] = true
		}
		if m.Authorized && m.Identity == "" {
			unpinned++
		}
		if m.Authorized && m.signsOn {
			signOn++
		}
		all = append(all, &m.storedDevice)
	}
	settleAddresses(n, all, func(d *storedDevice) []uint64 {
		return []uint64{loose.Uint(d.Authorized, 0), members[d.Address].lastSeen}
	})
	warnOfDevices(n, all)
	for _, d := range all {
		n.Devices = append(n.Devices, d.DeviceChange)
	}
	if isSSO {
		warn(n, "single sign-on (ssoConfig) is not taken over: %d authorized devices that needed it get in without it; "+
			"block those of people who have left, and see rootctl sign-in", signOn)
	}
	if unpinned > 0 {
		warn(n, "%d authorized devices have no identity at Central: the first device that proves such an address gets it", unpinned)
	}
	if len(unused) > 0 {
		warn(n, "fields of members that are not taken over: %s", strings.Join(slices.Sorted(maps.Keys(unused)), ", "))
	}
	return nil
}

func readMember(n *admin.Adopted, a vl1.Address, record object) (*centralMember, error) {
	top := newFields(record)
	config := top // the new API is flat
	if top.has("config") {
		config = top.object("config")
	}
	lastSeen := max(timeOf(record["lastSeen"]), timeOf(record["lastSeenTime"])) // the legacy and the new name
	m := &centralMember{lastSeen: lastSeen, signsOn: !loose.Bool(config.left["ssoExempt"], false)}
	authorized, accessErr := m.readAccess(top, config)
	tags, tagsErr := tagPairs(config.list("tags"))
	capabilities := config.list("capabilities")
	m.record = object{
		"authorized": authorized, "name": top.text("name"), "tags": tags, "capabilities": capabilities,
		"activeBridge": config.flag("activeBridge"), "noAutoAssignIps": config.flag("noAutoAssignIps"),
		"ipAssignments": slices.Concat(config.list("ipAssignments"), config.list("ipv4Assignments"), config.list("ipv6Assignments")),
	}
	if description := top.text("description"); description != "" {
		m.record["description"] = clip(n, "the description of device "+a.String(), description)
	}
	identity := config.text("identity")
	if err := cmp.Or(top.err(), accessErr, tagsErr); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(capabilities, func(v any) bool { return !isID(v) }); i >= 0 {
		return nil, fmt.Errorf("capability %q is not a number", input.Clip(fmt.Sprint(capabilities[i])))
	}
	m.DeviceChange = *controllerapi.ReadDevice(m.record, nil)
	m.Address = a
	if identity != "" {
		if id, err := vl1.ParseIdentity(identity); err != nil || id.Address != a {
			return nil, fmt.Errorf("%q is not its identity", input.Clip(identity))
		}
		m.Identity = identity
		m.Mark(&m.Identity)
	}
	top.skip("id", "nodeId", "deviceId", "networkId")
	config.skip("id", "address", "nwid")
	m.unused = top.unused()
	return m, nil
}

// readAccess reports whether the member is authorized. A member that is not counts as refused, unless the record shows otherwise.
func (m *centralMember) readAccess(top, config *fields) (authorized bool, err error) {
	hasFlag, hasStatus := config.has("authorized"), top.has("status")
	flag, status := config.flag("authorized"), top.text("status")
	isNever := func(key string) bool { return fmt.Sprint(config.left[key]) == "0" }
	switch {
	case !hasFlag && !hasStatus:
		return false, errors.New("it has neither config.authorized nor status, so it may be refused")
	case hasStatus && !slices.Contains([]string{"authorized", "not_authorized", "rejected"}, status):
		return false, fmt.Errorf("its status %q is not authorized, not_authorized or rejected", input.Clip(status))
	}
	authorized = (flag || !hasFlag) && (status == "authorized" || !hasStatus)
	isHidden := loose.Bool(top.left["hidden"], false)
	m.undecided = !authorized && !hasStatus && !isHidden && isNever("lastAuthorizedTime") && isNever("lastDeauthorizedTime")
	return authorized, nil
}

// tagPairs returns pairs of ID and value. Central writes false or null for a tag that has no value.
func tagPairs(tags []any) (pairs []any, err error) {
	for _, tag := range tags {
		pair, _ := tag.([]any)
		if m, isObject := tag.(object); isObject {
			pair = []any{m["id"], m["value"]}
		}
		switch {
		case len(pair) == 2 && isID(pair[0]) && (pair[1] == nil || pair[1] == false):
		case len(pair) == 2 && isID(pair[0]) && isID(pair[1]):
			pairs = append(pairs, pair)
		default:
			return nil, fmt.Errorf("tag %q is not a pair of ID and value", input.Clip(fmt.Sprint(tag)))
		}
	}
	return pairs, nil
}

func isID(v any) bool {
	_, isNumber := v.(json.Number)
	_, fits := loose.ExactUint(v, math.MaxUint32)
	return isNumber && fits
}

// timeOf returns a time of either API in ms since 1970, or 0.
func timeOf(v any) uint64 {
	if t, err := time.Parse(time.RFC3339, loose.String(v, "")); err == nil {
		return uint64(max(t.UnixMilli(), 0))
	}
	return loose.Uint(v, 0)
}

func sameJSON(a, b any) bool {
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && string(x) == string(y)
}

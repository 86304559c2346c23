// Package centraltest is a stand-in for both APIs of ZeroTier Central, with one network. It follows their documents and clients.
package centraltest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The account.
const (
	Token                 = "kJ3mP9qR2sT5vW8xY1zA4bC7dE0fG6hI" //nolint:gosec // it opens only the stand-in
	Network vl2.NetworkID = 0x8056c2e21c000001
	Rules                 = `tag team id 1000 enum 1 shop enum 2 office default 1;
cap admin id 7 accept dport 22;;
drop not ethertype ipv4 and not ethertype arp;
accept;
`
)

// Object is a JSON object.
type Object = map[string]any

// Member is what a test expects of a member.
type Member struct {
	Identity                  vl1.Identity
	Name, Description         string
	IP                        netip.Addr
	Team                      uint32 // 0: it has no value
	Authorized, Admin, Bridge bool
	Waits                     bool // it was never authorized or refused
}

// Members returns up to 60,000 members. Every seventh is refused, and some others wait. Their identities have no proof of work.
func Members(n int) []Member {
	names := []string{"laptop", "", `Müller's "PC", 2nd floor`, "=1+1", "打印机", "laptop", "<b>@channel</b>"}
	all := make([]Member, n)
	for i := range all {
		m := &all[i]
		m.Identity.Address = vl1.Address(0x0012345678 + uint64(i)*0x3b9aca)
		copy(m.Identity.Key[:], strings.Repeat(m.Identity.Address.String(), 7))
		m.Name, m.IP = names[i%len(names)], netip.AddrFrom4([4]byte{10, 147, byte(i / 250), byte(1 + i%250)})
		m.Team, m.Admin, m.Bridge, m.Waits = uint32(i%3), i%10 == 0, i%50 == 1, i%40 == 2
		m.Authorized = i%7 != 3 && !m.Waits
		if i%5 == 0 {
			m.Description = fmt.Sprintf("room %d\nsecond line", i)
		}
	}
	return all
}

func (m *Member) rights() (tags, capabilities []any) {
	tags, capabilities = []any{[]any{1000, false}}, []any{}
	if m.Team != 0 {
		tags = []any{[]any{1000, m.Team}}
	}
	if m.Admin {
		capabilities = []any{7}
	}
	return tags, capabilities
}

// Legacy returns the member as the legacy API does.
func (m *Member) Legacy() Object {
	tags, capabilities := m.rights()
	a, authorizedAt, refusedAt := m.Identity.Address.String(), int64(1700000000000), int64(0)
	switch {
	case m.Waits:
		authorizedAt = 0
	case !m.Authorized:
		refusedAt = authorizedAt + 1
	}
	return Object{
		"id": Network.String() + "-" + a, "networkId": Network, "nodeId": a, "name": m.Name, "description": m.Description,
		"hidden": false, "lastSeen": int64(1760000000000), "physicalAddress": "198.51.100.7", "clientVersion": "1.14.2",
		"config": Object{
			"id": a, "nwid": Network, "authorized": m.Authorized, "activeBridge": m.Bridge, "noAutoAssignIps": false, "ssoExempt": false,
			"ipAssignments": []any{m.IP}, "tags": tags, "capabilities": capabilities, "identity": m.Identity.String(),
			"lastAuthorizedTime": authorizedAt, "lastDeauthorizedTime": refusedAt,
		},
	}
}

// New returns the member as the new API does.
func (m *Member) New() Object {
	tags, capabilities := m.rights()
	status := "rejected"
	switch {
	case m.Authorized:
		status = "authorized"
	case m.Waits:
		status = "not_authorized"
	}
	return Object{
		"deviceId": m.Identity.Address, "networkId": Network, "name": m.Name, "description": m.Description, "status": status,
		"identity": m.Identity.String(), "ipv4Assignments": []any{m.IP}, "ipv6Assignments": []any{}, "tags": tags,
		"capabilities": capabilities, "activeBridge": m.Bridge, "noAutoAssignIps": false,
	}
}

// Each returns the members in one of those forms.
func Each(members []Member, form func(*Member) Object) []Object {
	all := make([]Object, len(members))
	for i := range members {
		all[i] = form(&members[i])
	}
	return all
}

func sharedConfig() Object {
	return Object{
		"private": true, "enableBroadcast": false, "mtu": 1400, "multicastLimit": 64,
		"dns": Object{"domain": "office.example", "servers": []any{"10.147.0.1"}},
	}
}

func pools() []any {
	return []any{Object{"ipRangeStart": "10.147.0.1", "ipRangeEnd": "10.147.255.254"}}
}
func lan() Object { return Object{"target": "192.168.1.0/24", "via": "10.147.0.2"} }

// LegacyNetwork returns the network as the legacy API does.
func LegacyNetwork() Object {
	config := sharedConfig()
	config["name"], config["ipAssignmentPools"], config["v4AssignMode"] = "office", pools(), Object{"zt": true}
	config["routes"] = []any{Object{"target": "10.147.0.0/16", "via": nil}, lan()}
	config["v6AssignMode"], config["ssoConfig"] = Object{"zt": false, "6plane": false, "rfc4193": false}, Object{"enabled": false}
	notEthertype := func(n int) Object { return Object{"type": "MATCH_ETHERTYPE", "not": true, "or": false, "etherType": n} }
	accept := Object{"type": "ACTION_ACCEPT"}
	config["rules"] = []any{notEthertype(2048), notEthertype(2054), Object{"type": "ACTION_DROP"}, accept}
	config["tags"] = []any{Object{"id": 1000, "default": 1}}
	ssh := Object{"type": "MATCH_IP_DEST_PORT_RANGE", "not": false, "or": false, "start": 22, "end": 22}
	config["capabilities"] = []any{Object{"id": 7, "default": false, "rules": []any{ssh, accept}}}
	return Object{
		"id": Network, "description": "Head office", "ownerId": "00000000-0000-4000-8000-000000000001", "config": config, "rulesSource": Rules,
		"tagsByName":         Object{"team": Object{"id": 1000, "default": 1, "enums": Object{"shop": 1, "office": 2}, "flags": Object{}}},
		"capabilitiesByName": Object{"admin": 7},
	}
}

// NewNetwork returns the network as the new API does.
func NewNetwork() Object {
	config := sharedConfig()
	config["v4Subnet"], config["v4IpAssignmentPools"], config["v4AssignmentMode"] = "10.147.0.0/16", pools(), Object{"zt": true}
	config["routes"] = []any{lan()}
	return Object{"id": Network, "name": "office", "description": "Head office", "networkGroupId": "group", "config": config}
}

// FlowRule returns the rules as the new API does.
func FlowRule() Object { return Object{"kind": "custom", "config": Object{"source": Rules}} }

// Handler serves /api/v1 and /api/v2. It answers its second request with status 429.
func Handler(members []Member) http.Handler {
	mux, path := http.NewServeMux(), "/network/"+Network.String()
	var requests atomic.Int32
	for route, answer := range map[string]any{
		"v1/network": []any{LegacyNetwork()}, "v1" + path: LegacyNetwork(), "v1" + path + "/member": Each(members, (*Member).Legacy),
		"v2/network": Object{"items": []any{NewNetwork()}}, "v2" + path: NewNetwork(), "v2beta" + path + "/flow-rule": FlowRule(),
		"v2" + path + "/member": Object{"items": Each(members, (*Member).New)},
	} {
		scheme := "Bearer "
		if strings.HasPrefix(route, "v1") {
			scheme = "token "
		}
		mux.HandleFunc("GET /api/"+route, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Header.Get("Authorization") != scheme+Token:
				w.WriteHeader(http.StatusUnauthorized)
			case requests.Add(1) == 2:
				w.Header().Set("Retry-After", "2")
				w.WriteHeader(http.StatusTooManyRequests)
			default:
				_ = json.NewEncoder(w).Encode(answer) // the client may have disconnected
			}
		})
	}
	return mux
}

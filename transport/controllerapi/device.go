package controllerapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/loose"
)

// Device is a device of a network, with the fields that only this API shows.
type Device struct {
	admin.Device
	DeauthorizedAt time.Time
	ByNetwork      bool // authorized because the network is public
	Software       Software
}

// Software is a device's version of ZeroTier. Protocol 0: unknown.
type Software struct{ Protocol, Major, Minor, Revision int }

// String returns "1.14.1".
func (s Software) String() string { return fmt.Sprintf("%d.%d.%d", s.Major, s.Minor, s.Revision) }

// record is the JSON form of a device. The fields are sorted by name, as in ZeroTier's controller.
type record struct {
	ActiveBridge                 bool          `json:"activeBridge"`
	Address                      vl1.Address   `json:"address"`
	AuthenticationExpiryTime     int           `json:"authenticationExpiryTime"`
	Authorized                   bool          `json:"authorized"`
	Capabilities                 []uint32      `json:"capabilities"`
	CreationTime                 int64         `json:"creationTime"`
	ID                           vl1.Address   `json:"id"`
	Identity                     string        `json:"identity,omitempty"`
	IPAssignments                []netip.Addr  `json:"ipAssignments"`
	LastAuthorizedCredential     *string       `json:"lastAuthorizedCredential"`
	LastAuthorizedCredentialType *string       `json:"lastAuthorizedCredentialType"`
	LastAuthorizedTime           int64         `json:"lastAuthorizedTime"`
	LastDeauthorizedTime         int64         `json:"lastDeauthorizedTime"`
	Name                         string        `json:"name,omitempty"`
	NoAutoAssignIPs              bool          `json:"noAutoAssignIps"`
	NWID                         vl2.NetworkID `json:"nwid"`
	ObjType                      string        `json:"objtype"`
	RemoteTraceLevel             int           `json:"remoteTraceLevel"`
	RemoteTraceTarget            *string       `json:"remoteTraceTarget"`
	Revision                     uint64        `json:"revision"`
	SSOExempt                    bool          `json:"ssoExempt"`
	Tags                         [][2]uint32   `json:"tags"`
	VMajor                       int           `json:"vMajor"`
	VMinor                       int           `json:"vMinor"`
	VProto                       int           `json:"vProto"`
	VRev                         int           `json:"vRev"`
}

// deviceRecord returns a device as the API writes it.
func deviceRecord(id vl2.NetworkID, d *Device) any {
	r := &record{
		ActiveBridge: d.Bridge, Address: d.Address, Authorized: d.Authorized, Capabilities: d.Capabilities, CreationTime: d.Created.UnixMilli(),
		ID: d.Address, Identity: d.Identity, IPAssignments: d.Addresses, LastAuthorizedTime: millis(d.AuthorizedAt), LastDeauthorizedTime: millis(d.DeauthorizedAt),
		Name: d.Name, NoAutoAssignIPs: d.NoAutoAssign, NWID: id, ObjType: "member", Revision: d.Revision, Tags: make([][2]uint32, len(d.Tags)),
		VMajor: d.Software.Major, VMinor: d.Software.Minor, VProto: d.Software.Protocol, VRev: d.Software.Revision,
	}
	for i, t := range d.Tags {
		r.Tags[i] = [2]uint32{t.ID, t.Value}
	}
	if d.ByNetwork {
		r.LastAuthorizedCredentialType = new("public")
	} else if !d.AuthorizedAt.IsZero() {
		r.LastAuthorizedCredentialType = new("api")
	}
	if d.Software.Protocol == 0 {
		r.VMajor, r.VMinor, r.VProto, r.VRev = -1, -1, -1, -1
	}
	if len(d.Extra) == 0 {
		return r
	}
	b, err := json.Marshal(r)
	if err != nil {
		return nil // a record is plain data
	}
	m := unpack(d.Extra, object{})
	_ = json.Unmarshal(b, &m)
	return m
}

func millis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// ReadDevice converts the body of a request, or a device file of ZeroTier's controller, to a change. was is the current device, or nil if it
// is new.
func ReadDevice(body map[string]any, was *Device) *admin.DeviceChange {
	c, extra := readDevice(body)
	if was == nil {
		was = &Device{}
	}
	if c.Extra = extra.add(was.Extra); !bytes.Equal(c.Extra, was.Extra) {
		c.Mark(&c.Extra)
	}
	slices.Sort(c.Set)
	return c
}

// readDevice returns the change of the settings that rootd knows, and the other fields.
func readDevice(body map[string]any) (*admin.DeviceChange, extras) {
	c, extra := &admin.DeviceChange{}, extras{}
	for key, v := range body {
		l, isList := v.([]any)
		switch {
		case key == "authorized":
			c.Authorized = loose.Bool(v, false)
		case key == "activeBridge":
			c.Bridge = loose.Bool(v, false)
			key = "bridge"
		case key == "noAutoAssignIps":
			c.NoAutoAssign = loose.Bool(v, false)
			key = "no_auto_assign"
		case key == "name":
			c.Name = text(v)
		case key == "ipAssignments" && isList:
			c.Addresses = addresses(v, maxDeviceAddresses)
			key = "addresses"
		case key == "tags" && isList:
			c.Tags = readTagValues(l)
		case key == "capabilities" && isList:
			for _, v := range l[:min(len(l), vl2.MaxCapabilities)] {
				c.Capabilities = append(c.Capabilities, uint32(loose.Uint(v, 0)))
			}
		case key == "ipAssignments" || key == "tags" || key == "capabilities":
			continue
		default:
			if !computed[key] {
				extra[key] = v
			}
			continue
		}
		c.Set = append(c.Set, key)
	}
	slices.Sort(c.Set)
	return c, extra
}

// maxDeviceAddresses leaves room for the two computed addresses.
const maxDeviceAddresses = vl2.MaxAddresses - 2

// readTagValues reads pairs of ID and value.
func readTagValues(l []any) []admin.DeviceTag {
	var tags []admin.DeviceTag
	for _, v := range l {
		if pair, ok := v.([]any); ok && len(pair) == 2 {
			tags = append(tags, admin.DeviceTag{ID: uint32(loose.Uint(pair[0], 0)), Value: uint32(loose.Uint(pair[1], 0))})
		}
	}
	tags = lastOf(tags, func(t admin.DeviceTag) uint32 { return t.ID })
	return tags[:min(len(tags), vl2.MaxTags)]
}

// Peer is a device that is connected to a member of the cluster.
type Peer struct {
	Address   vl1.Address
	Software  Software
	RoundTrip time.Duration // to that member; 0: not measured
	Heard     time.Time
	Endpoints []netip.AddrPort // the best first
}

// record returns the JSON form of a peer. The latency is never -1, because front ends treat that as offline.
func (p *Peer) record() object {
	s := p.Software
	paths := make([]object, len(p.Endpoints))
	for i, e := range slashed(p.Endpoints) {
		paths[i] = object{
			"address": e, "active": true, "expired": false, "preferred": i == 0, "lastReceive": p.Heard.UnixMilli(), "lastSend": p.Heard.UnixMilli(),
			"trustedPathId": 0, "localPort": 0, "localSocket": 0,
		}
	}
	latency := p.RoundTrip.Milliseconds()
	if p.RoundTrip > 0 {
		latency = max(latency, 1)
	}
	return object{
		"address": p.Address, "version": s.String(), "versionMajor": s.Major, "versionMinor": s.Minor, "versionRev": s.Revision,
		"latency": latency, "role": "LEAF", "isBonded": false, "tunneled": false, "paths": paths,
	}
}

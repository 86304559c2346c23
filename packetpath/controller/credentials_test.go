package controller

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// TestCredentialsOfRoot: the root's credentials have the default tags and capabilities, and prove that it owns the addresses of services.
func TestCredentialsOfRoot(t *testing.T) {
	self := logtest.Identity(t)
	set, id, _ := lan(t, self, 1)
	n, _ := set.Network(id)
	c := lone(t, new(time.Duration))
	c.self = self
	ips := make([]netip.Addr, 17) // one more than a certificate can have
	for i := range ips {
		ips[i] = netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})
	}
	shown, issued := c.Credentials(n.Network, ips)
	if issued == 0 || len(shown.Membership) != 272 || len(shown.Tags) != 2 || len(shown.Capabilities) != 1 || len(shown.Ownerships) != 2 {
		t.Errorf("issued %d: %+v", issued, shown)
	}
	if all := vl2.AppendCredentials(nil, []*vl2.Credentials{shown, shown}); len(all) != 2*shown.Len()+9 || all[2*272+2] != 2 {
		t.Errorf("%d bytes for two networks of %d", len(all), shown.Len())
	}
	foreign := *n.Network
	foreign.ID = vl2.MakeNetworkID(1, 1)
	if shown, _ := c.Credentials(&foreign, ips); shown != nil {
		t.Error("it signs for another controller")
	}
}

func TestAndroids(t *testing.T) {
	c := lone(t, new(time.Duration))
	id := vl2.MakeNetworkID(1, 1)
	for i, request := range []vl2.Request{{}, {System: "linux/x86_64"}, {System: "android/arm64"}, {Major: 1, Minor: 12, Patch: 2}} {
		request.Network = id
		q := &packetpath.NetworkRequest{Request: request, Device: vl1.Identity{Address: vl1.Address(i + 1)}}
		c.devices.asked(q, time.Now().UnixMilli()).in.Store(true)
	}
	if got := slices.Sorted(slices.Values(c.Androids(id))); !slices.Equal(got, []vl1.Address{3, 4}) {
		t.Errorf("devices %v", got)
	}
}

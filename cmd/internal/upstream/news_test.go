package upstream

import (
	"encoding/json"
	"math"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/vl1"
)

func TestLargestMessagesFitTheLink(t *testing.T) {
	at := netip.MustParseAddrPort("[2001:db81:1111:2222:3333:4444:5555:6666]:65535")
	root := admin.ForeignRoot{
		Address: 1, State: admin.RootCollision, Endpoint: at, RTTMillis: 10_000, Version: "255.255.65535",
		Collisions: make([]vl1.Address, maxCollisions),
	}
	for name, m := range map[string]*message{
		"report": {Report: &report{
			Speaker: math.MaxUint16, Changed: 1 << 42, SeenAt: at, BehindNAT: true, Deaf: true, Called: 1 << 42,
			Roots: slices.Repeat([]admin.ForeignRoot{root}, rootsPerMessage),
		}},
		"device": {Device: &deviceNews{
			Uses: make([]vl1.Address, maxUses), RTT: 10_000, Strayed: 1,
			Home: math.MaxUint16, Term: 1 << 42, Standby: math.MaxUint16, Endpoint: at, Via: at,
		}},
	} {
		if body, err := json.Marshal(m); err != nil || len(body) > link.MaxBody {
			t.Errorf("%s: %d bytes, %v", name, len(body), err)
		}
	}
}

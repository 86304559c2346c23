package world

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

func TestRightsOfAForeignRoot(t *testing.T) {
	withBothRoots(t, oneMember, func(g *guest) {
		g.arrive(false)
		relay := func(passes func([]byte) bool) {
			for _, r := range g.roots {
				r.do(func() { r.relays = passes })
			}
		}

		// It sees who talks to the cluster, but not what they say.
		relay(func(b []byte) bool {
			if bytes.Contains(b, []byte("home.zt")) || bytes.Contains(b, binary.BigEndian.AppendUint64(nil, uint64(g.id))) {
				g.Errorf("a relayed datagram is not encrypted: %x", b)
			}
			return true
		})
		began, known := time.Now(), g.stock(paris).block(true).join(g.id)
		for _, way := range [][2]vl1.Address{{known.id.Address, g.root().Address}, {g.root().Address, known.id.Address}} {
			match := func(d *received) bool { return d.source == way[0] && d.dest == way[1] }
			if len(g.roots[0].since(began, match))+len(g.roots[1].since(began, match)) == 0 {
				g.Errorf("no foreign root has seen a packet from %v to %v", way[0], way[1])
			}
		}

		// A request in the name of the device counts only with the device's key.
		r := g.roots[0]
		asksWith := func(secret *vl1.SecretIdentity) bool {
			key, _ := secret.Agree(&g.hosted.Key)
			p := vl1.NewPacket(make([]byte, 0, 100), rand.Uint64(), g.hosted.Address, known.id.Address, vl1.VerbNetworkConfigRequest)
			p = vl1.AppendNetworkConfigRequest(p, &vl1.NetworkConfigRequest{Network: uint64(g.adopted), Rest: []byte{0, 0}})
			vl1.Armor(p, &key, vl1.SuiteSalsa)
			r.do(func() { r.relay(p, known.id.Address, g.hosted.Address) })
			time.Sleep(3 * time.Second)
			_, waits := g.leader().Cluster.View().State().Networks.Device(g.adopted, known.id.Address)
			return waits
		}
		if forged, genuine := asksWith(r.id), asksWith(known.id); forged || !genuine {
			g.Errorf("the forged request counts: %v; the genuine one: %v", forged, genuine)
		}

		// A new device finds the cluster only if the root relays.
		relay(func([]byte) bool { return false })
		late := g.stock(paris)
		g.authorize(late, g.id, true)
		late.ask(g.id)
		time.Sleep(20 * time.Second)
		if late.configuredAfter(g.id, began) {
			g.Error("a new device has found the cluster without the foreign roots")
		}
		relay(nil)
		late.enters(g.id, 20*time.Second)
	})
}

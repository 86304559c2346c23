package packetpath_test

import (
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
	"github.com/rootd/rootd/transport/udp/udptest"
	"github.com/rootd/rootd/transport/vl1"
)

// answersTo asks for the identities of roots, and returns the answers of five seconds: I for an identity, n for a NOP, - for none.
func (c *client) answersTo(roots ...vl1.Address) string {
	c.Helper()
	next := time.Now().Add(5 * time.Second)
	for _, root := range roots {
		c.send(vl1.AppendWhois(c.Packet(vl1.VerbWhois), root))
	}
	var answers string
	for p := c.next(); p != nil; p = c.next() {
		if inRe, _, _, err := vl1.DecodeOK(p); err == nil && inRe == vl1.VerbWhois {
			answers += "I"
		} else if p.Verb() == vl1.VerbNop {
			answers += "n"
		}
	}
	time.Sleep(time.Until(next))
	if answers == "" {
		return "-"
	}
	return answers
}

// TestAnswersToPulses: a client prefers a path only while it has had a packet there in the last 19 s. So no four pulses in a row may go
// without an answer. A client that may lack an identity gets it.
func TestAnswersToPulses(t *testing.T) {
	const (
		current = 1000 // the planet of a client, see helloMessage
		newer   = 2000
		lost    = "?"
	)
	for _, tc := range []struct {
		name   string
		planet uint64
		roots  int
		want   string
	}{
		{"one root", current, 1, "I - - n - - n - - n"},
		{"two roots", current, 2, "I - - n - - n"},
		{"a pulse is lost", current, 1, "I - ? I - - n"},
		{"an old planet with one root", newer, 1, "I - - n - - n"},
		{"an old planet, which may lack the other root", newer, 2, "II I I nI"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				c := l.client(1, "192.0.2.7:40000")
				roots := l.publishRoots(tc.planet, tc.roots)
				c.hello(nil)
				c.answersTo() // answers the challenge
				var got []string
				for want := range strings.FieldsSeq(tc.want) {
					if want == lost {
						c.answersTo()
						got = append(got, lost)
						continue
					}
					got = append(got, c.answersTo(roots...))
				}
				if got := strings.Join(got, " "); got != tc.want {
					t.Errorf("answers %q, want %q", got, tc.want)
				}
			})
		})
	}
}

// publishRoots adds a planet with this root and others to the log, and returns their addresses.
func (l *lab) publishRoots(timestamp uint64, n int) (roots []vl1.Address) {
	l.Helper()
	w := &vl1.World{Type: vl1.WorldPlanet, ID: 0xdecade, Timestamp: timestamp, UpdateKey: l.PlanetKey.Public()}
	for i := range n {
		id, at := devicetest.Identity(l, 2*i).Identity, netip.AddrFrom4([4]byte{10, 0, byte(i), 1})
		w.Roots = append(w.Roots, vl1.Root{Identity: id, Endpoints: []netip.AddrPort{netip.AddrPortFrom(at, 9993)}})
		roots = append(roots, id.Address)
	}
	w.Sign(l.PlanetKey)
	l.Apply(&fsm.PublishPlanet{World: w.AppendBinary(nil)})
	return roots
}

// A client may turn to a member that it has used before, and whose port then closes. That member has no devices in the log, so there is no
// failover, and the client still answers the member that the log names.
func TestClientWhosePulseReachesNoMemberIsReset(t *testing.T) {
	for _, tc := range []struct {
		name         string
		hasOtherPath bool
		other        string // the state of the other member: well if empty, lost, down, or the family in which it counts as closed
		pulses       string // one every five seconds: x arrives, - does not, and with ! the next packet to the client is lost, too
		want         int    // resets
	}{
		{"the pulse stops", true, "", "xx--", 1},
		{"it stays away", true, "", "xx------------", 1},
		{"one pulse is lost", true, "", "xx-x-xx", 0},
		{"the line loses packets", true, "", "xx!xx--", 0},
		{"the client knows no other member", false, "", "xx----", 0},
		{"one pulse is missing while the other member is closed", false, "IPv4", "xx-", 1},
		{"the same while it is down", false, "down", "xx-", 1},
		{"the same while it is lost", false, "lost", "xx-", 1},
		{"the same on a line that loses packets", false, "IPv4", "xx!xx-", 0},
		{"the pulse goes on while the other member is closed", true, "IPv4", "xxxx", 0},
		{"the other member is closed in the other family", true, "IPv6", "xx-", 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inSteeredLab(t, func(l *steeredLab) {
				switch tc.other {
				case "IPv4", "IPv6":
					l.nodes[1].logAsClosed(tc.other == "IPv6")
					time.Sleep(10 * time.Second) // the sweep that follows the verdict must not count
				case "lost":
					l.silent.Store(2)
				case "down":
					l.lose(2)
				}
				c, partner := l.clientAt(1, 1, "192.0.2.7:40000"), l.clientAt(0, 2, "192.0.2.8:40000").attach()
				if tc.hasOtherPath {
					started(c)
				}
				c.at = l.nodes[0]
				device := started(c)
				c.raw(frame(c, partner, 0)) // a member measures the loss only of clients with partners
				c.reports()
				var losesNext atomic.Bool
				l.Net.SetFate(func(_, to netip.AddrPort, _ []byte) udptest.Fate {
					return udptest.Fate{Drop: to == c.addr && losesNext.Swap(false)}
				})
				device.liveWithPulse(2 * time.Minute) // the partner is silent, which causes one reset in this time
				before := l.sum(packetpath.PathResets)
				for _, pulse := range tc.pulses {
					next := time.Now().Add(5 * time.Second)
					losesNext.Store(pulse == '!')
					if pulse == 'x' {
						c.sendPulse()
					}
					device.live(3 * time.Second)
					time.Sleep(time.Until(next))
				}
				if got := l.sum(packetpath.PathResets) - before; got != tc.want {
					t.Errorf("%d resets, want %d", got, tc.want)
				}
			})
		})
	}
}

package packetpath_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/scripts/testenv/devicetest"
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

// In low-bandwidth mode, a client must get a packet within a minute, or it turns to TCP.
func TestAnswersToSlowPulses(t *testing.T) {
	for _, tc := range []struct {
		name   string
		pauses []int // s after each pulse
		push   int   // the pulse, counted from 1, that a packet of the controller follows after 10 s; 0: none
		want   string
	}{
		{"each second one is answered", []int{25, 25, 25, 25, 25, 25, 25}, 0, "I I - n - n -"},
		{"a pulse is lost", []int{25, 25, 25, 50, 25, 25}, 0, "I I - n n -"},
		{"another packet serves as an answer", []int{25, 25, 25, 25, 25, 25}, 3, "I I - - n -"},
		{"an ordinary client was elsewhere", []int{5, 5, 25, 5, 5}, 0, "I - - I -"},
		{"the mode ends", []int{25, 25, 25, 5, 5, 5, 5}, 0, "I I - n - - n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				c := l.client(1, "192.0.2.7:40000")
				roots := l.publishRoots(1000, 1)
				c.hello(nil)
				c.answersTo() // answers the challenge
				var got []string
				for i, seconds := range tc.pauses {
					next := time.Now().Add(time.Duration(seconds) * time.Second)
					if i+1 == tc.push {
						time.AfterFunc(10*time.Second, func() {
							controller := l.root.NewMessenger()
							controller.Push(roots[0], c.ID.Address, vl1.VerbUserMessage, nil)
							controller.Flush()
						})
					}
					got = append(got, c.answersTo(roots...))
					time.Sleep(time.Until(next))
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

// A client may turn to a member that it has used before, long after that one has failed. It still answers the member that the log names.
func TestClientThatTurnsAwayAfterAFailureIsResetOnce(t *testing.T) {
	closes := func(l *steeredLab) { l.nodes[1].logAsClosed(false) }
	for _, tc := range []struct {
		name    string
		failure func(*steeredLab) // of the other member
		later   time.Duration     // for so long, the keepalives still come
		pulses  string            // then one every five seconds: x arrives, - does not
		want    int               // resets
	}{
		{"nothing has failed", func(*steeredLab) {}, 0, "xx----", 0},
		{"the endpoint has closed", closes, 0, "xx-", 1},
		{"it has closed minutes ago", closes, 3 * time.Minute, "xx-", 1},
		{"the client must have dropped its path there", closes, 5 * time.Minute, "xx-", 0},
		{"the keepalives stay away", closes, 0, "xx------------", 1},
		{"they stop twice", closes, 0, "xx-xx-", 1},
		{"they go on", closes, 0, "xxxx", 0},
		{"the member is down", func(l *steeredLab) { l.lose(2) }, time.Minute, "xx-", 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inSteeredLab(t, func(l *steeredLab) {
				device := started(l.clientAt(0, 1, "192.0.2.7:40000"))
				device.liveWithPulse(20 * time.Second)
				device.sendPulse()
				before := l.sum(packetpath.PathResets)
				tc.failure(l)
				device.liveWithPulse(tc.later)
				for _, pulse := range tc.pulses {
					next := time.Now().Add(5 * time.Second)
					if pulse == 'x' {
						device.sendPulse()
					}
					device.live(3 * time.Second)
					time.Sleep(time.Until(next))
				}
				if got := l.sum(packetpath.PathResets) - before; got != tc.want {
					t.Errorf("%d resets, want %d: %v", got, tc.want, device.reasons())
				}
			})
		})
	}
}

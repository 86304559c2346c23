package packetpath_test

import (
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
)

// logAsClosed writes the verdict of a member that clients do not reach its IPv4 or its IPv6 endpoint.
func (n *node) logAsClosed(v6 bool) {
	n.Helper()
	note := fsm.EndpointNote{Endpoint: n.v4, Verdict: fsm.EndpointClosed, Since: time.Now().UnixMilli()}
	if v6 {
		note.Endpoint = n.v6
	}
	n.apply(&fsm.Set{Key: "feature_level", Value: "6"})
	state := n.fsm.View().State()
	commands, err := state.ChangeRecords(state.NoteEndpoints(n.id, []fsm.EndpointNote{note}))
	if err != nil {
		n.Fatal(err)
	}
	n.apply(&fsm.Batch{Commands: commands})
}

// A member whose port has closed can still send. Its HELLOs would bring back the dead path that the failover has just made the client drop.
func TestResetFromAClosedEndpoint(t *testing.T) {
	const pair = 2 // HELLOs of one try
	for _, tc := range []struct {
		name          string
		closedV6      bool // the client uses IPv4
		closesLater   bool // after the first try
		clientIsHeard bool
		want          int // HELLOs
	}{
		{name: "the endpoint is closed", want: 0},
		{name: "it closes after the first try", closesLater: true, want: pair},
		{name: "it only waits to count as open", clientIsHeard: true, want: pair},
		{name: "another endpoint is closed", closedV6: true, want: 3 * pair},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				roamer, partner := l.partners()
				if !tc.closesLater {
					l.nodes[0].logAsClosed(tc.closedV6)
				}
				roamer.roam("198.51.100.7:40000")
				if tc.closesLater {
					time.Sleep(500 * time.Millisecond) // the tries are a second apart
					l.nodes[0].logAsClosed(tc.closedV6)
				}
				if !tc.clientIsHeard {
					time.Sleep(time.Minute)
				}
				if hellos, _ := partner.reports(); len(hellos) != tc.want {
					t.Errorf("the client got %d HELLOs, want %d", len(hellos), tc.want)
				}
			})
		})
	}
}

// The log can have a client at one member while the client relays through another, as after a handoff that it followed only in part.
func TestClientsWithoutAPulseAreResetWhenAnotherMemberCloses(t *testing.T) {
	closes := func(l *steeredLab) { l.nodes[1].logAsClosed(false) }
	fails := func(l *steeredLab) { l.lose(2) }
	nothing := func(*steeredLab) {}
	for _, tc := range []struct {
		name         string
		earlier, now func(*steeredLab)
		pulses       int // that come here, the first one just before now
		wantReset    bool
	}{
		{"its epoch ends while an endpoint counts as closed", closes, fails, 0, true},
		{"the pulse comes here", closes, fails, 4, false},
		{"the pulse stops afterwards", closes, fails, 1, true},
		{"it only judges an endpoint closed, as loss may make it do", nothing, closes, 0, false},
		{"it fails with open endpoints", nothing, fails, 0, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inSteeredLab(t, func(l *steeredLab) {
				tc.earlier(l)
				time.Sleep(10 * time.Second)
				c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
				for i := range 4 {
					next := time.Now().Add(5 * time.Second)
					if i < tc.pulses {
						c.sendPulse()
					}
					if i == 0 {
						tc.now(l)
					}
					c.live(3 * time.Second)
					time.Sleep(time.Until(next))
				}
				if resets := l.count(packetpath.PathResets); (resets > 0) != tc.wantReset {
					t.Errorf("%d resets; want any: %t", resets, tc.wantReset)
				}
			})
		})
	}
}

// A member that takes a client because of a HELLO does not know where that client relays. Only the next pulse shows it.
func TestClientThatWasJustTakenIsResetWhenAMemberFails(t *testing.T) {
	for _, tc := range []struct {
		name      string
		wait      time.Duration // between the HELLO and the failure
		hasPulse  bool
		wantReset bool
	}{
		{"no pulse has come", 3 * time.Second, false, true},
		{"its pulse comes here", 3 * time.Second, true, false},
		{"the log has had time to follow its pulse", 20 * time.Second, false, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, 3, func(o *packetpath.Options) { o.KeepWarm = 25 * time.Second }, func(l *lab) {
				l.rescue(nil)
				c := started(l.clientAt(2, 1, "192.0.2.7:40000"))
				l.nodes[2].stop()
				l.lose(3)
				time.Sleep(time.Second)
				c.at = l.nodes[0]
				started(c.client)
				if member := c.memberInLog(); member != 1 {
					t.Fatalf("the log has the client at member %d, want 1", member)
				}
				c.live(tc.wait)
				if tc.hasPulse {
					c.sendPulse()
				}
				l.nodes[1].stop()
				l.apply(&fsm.MemberDown{ID: 2, Epoch: 1, Cause: fsm.DownLost, Witnesses: []table.MemberID{1}})
				if hellos, _ := c.reports(); (len(hellos) > 0) != tc.wantReset {
					t.Errorf("the client got %d HELLOs; want a reset: %t", len(hellos), tc.wantReset)
				}
			})
		})
	}
}

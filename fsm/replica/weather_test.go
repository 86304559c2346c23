package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/rootd/rootd/fsm/table"
)

func TestWayOfAHeartbeat(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	ago := func(seconds int) time.Time { return now.Add(-time.Duration(seconds) * time.Second) }
	for _, c := range []struct {
		name    string
		contact followerContact
		want    heartbeatWay
	}{
		{"a new follower", followerContact{}, onConnection},
		{"an idle one", followerContact{answered: ago(20)}, inDatagram},
		{"its connection stalls", followerContact{answered: ago(7), asked: ago(2), confirmed: now}, bothWays},
		{"its connection has broken", followerContact{answered: ago(2), failed: ago(1)}, bothWays},
		{"its connection works again", followerContact{answered: ago(1), failed: ago(2)}, inDatagram},
		{"only datagrams reach it", followerContact{answered: ago(15), asked: ago(12), confirmed: now}, onConnection},
	} {
		if got := c.contact.heartbeatWay(now); got != c.want {
			t.Errorf("%s: way %d, want %d", c.name, got, c.want)
		}
	}
}

func TestAQueueIsNotADistance(t *testing.T) {
	const ms = time.Millisecond
	var d distances
	now, pair := time.Unix(1_700_000_000, 0), [2]table.MemberID{1, 2}
	for i, c := range []struct{ pass, reported, want time.Duration }{
		{0, 0, 0},
		{time.Second, 100 * ms, 100 * ms},
		{time.Second, 105 * ms, 105 * ms},
		{time.Second, 400 * ms, 105 * ms},
		{9 * time.Minute, 400 * ms, 105 * ms},
		{time.Second, 100 * ms, 100 * ms},
		{time.Second, 300 * ms, 100 * ms},
		{9 * time.Minute, 300 * ms, 100 * ms},
		{time.Minute, 300 * ms, 300 * ms},
		{time.Second, 20 * ms, 20 * ms},
	} {
		now = now.Add(c.pass)
		if got := d.update(roundTrips{pair: c.reported}, now)[pair]; got != c.want {
			t.Errorf("step %d: %v, want %v", i, got, c.want)
		}
	}
}

func TestAVoterIsLostOnlyAfterTwoUnhealthyMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pilot
		voter := &autopilot.ServerState{Server: autopilot.Server{ID: "2"}, Health: autopilot.ServerHealth{StableSince: time.Now()}}
		for i, step := range []struct {
			pass          time.Duration
			healthy, lost bool
		}{
			{0, true, false},
			{time.Hour, false, false},
			{time.Minute, true, false},
			{time.Second, false, false},
			{lostAfter - time.Second, false, false},
			{time.Second, false, true},
		} {
			time.Sleep(step.pass)
			voter.Health.Healthy = step.healthy
			p.NotifyState(&autopilot.State{Servers: map[raft.ServerID]*autopilot.ServerState{"2": voter}})
			if got := p.lost(voter, time.Now()); got != step.lost {
				t.Errorf("step %d: lost is %v, want %v", i, got, step.lost)
			}
		}
	})
}

func TestWhoMayStayUpWithoutReports(t *testing.T) {
	const downAfter = 30 * time.Second
	for _, c := range []struct {
		silence            time.Duration
		missesAccess, want bool
	}{
		{downAfter, false, true},
		{downAfter, true, false},
		{5*time.Minute - time.Second, false, true},
		{5 * time.Minute, false, false},
	} {
		if got := mayExcuse(c.silence, downAfter, c.missesAccess); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

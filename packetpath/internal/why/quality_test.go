package why

import (
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

func TestQuality(t *testing.T) {
	const ms = time.Millisecond
	// Each device is 10 ms from its member, and the members are 10 ms apart. The clock of the receiver's member is 3 s ahead.
	readings := func(confirmed, arrived int, oneWay, clock time.Duration) Readings {
		return Readings{
			Sent: Samples, Confirmed: confirmed, SinceLast: time.Second,
			Arrived: Timings{arrived, time.Duration(arrived) * (10*ms + oneWay + clock)}, Echoes: Timings{2, 20 * ms},
		}
	}
	for name, c := range map[string]struct {
		confirmed, arrived int
		oneWay             time.Duration
		cause, text        string
		advisesRelay       bool
	}{
		"a good path":                  {50, 50, 6 * ms, "", "direct: 0 % loss, 12 ms; through the servers: 0 % loss, 30 ms", false},
		"a lost frame":                 {50, 49, 6 * ms, "", "direct: 4 % loss", false},
		"a lossy path":                 {50, 30, 6 * ms, admin.CauseLoss, "direct: 64 % loss, 12 ms; through the servers: 0 % loss", true},
		"the way to the servers loses": {40, 40, 6 * ms, "", "direct: 0 % loss, 12 ms; through the servers: 36 % loss", false},
		"all ways lose":                {35, 25, 6 * ms, admin.CauseLoss, "direct: 49 % loss, 12 ms; through the servers: 51 % loss", false},
		"a slow path":                  {50, 50, 60 * ms, "", "direct: 0 % loss, 120 ms", true},
		"no sample is passed on":       {50, 0, 0, "", "were not measured", false},
	} {
		s := newScene(t)
		s.Observation.Sender.Readings = readings(c.confirmed, c.arrived, c.oneWay, -3*time.Second)
		s.Receiver.Readings = readings(c.confirmed, c.arrived, c.oneWay, 3*time.Second)
		s.Observation.Sender.ToMembers = map[string]time.Duration{"m2": 10 * ms}
		d, detail := Diagnose(&s.Question, s), ""
		for _, check := range d.Checks {
			if check.What == "quality" {
				detail = check.Detail
			}
		}
		advises := strings.Contains(d.Command, `"aa00000002": {"blacklist"`) && strings.Contains(d.Hint, "aa00000001 on printer")
		if d.Cause != c.cause || !strings.Contains(detail, c.text) || advises != c.advisesRelay {
			t.Errorf("%s: got %+v", name, d)
		}
	}
}

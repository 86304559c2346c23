package swarm

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestRecoveryFigures(t *testing.T) {
	waits := func(n int, d time.Duration) []time.Duration { return slices.Repeat([]time.Duration{d}, n) }
	const s = time.Second
	for _, tc := range []struct {
		hit     int
		waits   []time.Duration
		watched time.Duration
		want    string
	}{
		{0, nil, s, "no client used the failed endpoints"},
		{
			200, slices.Concat(waits(2, 40*s), waits(100, 5*s), waits(98, 12*s)), 60 * s,
			"200 were hit; served after 5, 10, 30 s: 50.0 %, 50.0 %, 99.0 %; " +
				"50, 99, 100 % were served after: 5.0 s, 12.0 s, 40.0 s; 0 wait after 60 s",
		},
		{
			10_000, waits(9999, s), 12 * s,
			"10000 were hit; served after 5, 10, 30 s: 99.9 %, 99.9 %, -; 50, 99, 100 % were served after: 1.0 s, 1.0 s, -; 1 wait after 12 s",
		},
		{
			3, waits(3, s), 2 * s,
			"3 were hit; served after 5, 10, 30 s: 100.0 %, 100.0 %, 100.0 %; " +
				"50, 99, 100 % were served after: 1.0 s, 1.0 s, 1.0 s; 0 wait after 2 s",
		},
		{3, waits(1, s), 6 * s, "3 were hit; served after 5, 10, 30 s: 33.3 %, -, -; 50, 99, 100 % were served after: -, -, -; 2 wait after 6 s"},
	} {
		if got := newRecovery(tc.hit, tc.waits, tc.watched).String(); got != tc.want {
			t.Errorf("got  %s\nwant %s", got, tc.want)
		}
	}
}

func TestWhenAClientIsServed(t *testing.T) {
	failed, other := netip.MustParseAddrPort("127.0.0.1:9993"), netip.MustParseAddrPort("127.0.0.2:9993")
	s := newBenchSwarm(t, 4, 1).s
	m, began := s.members[0], s.env.Now+1
	s.beginOutage([]netip.AddrPort{failed})
	s.outage.began, s.outage.lastOld = began, began+100
	hear := func(from netip.AddrPort) { m.c.Receive(&s.env, 0, from, nil) }
	learn := func(at netip.AddrPort) {
		if err := m.c.Meet(&s.env, m.c.Planet().Roots[0].Identity, at); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		after int64
		what  string
		do    func(netip.AddrPort)
		at    netip.AddrPort
		want  int64 // 0: it waits
	}{
		{100, "a datagram that was sent before the failure", hear, failed, 0},
		{200, "a datagram of a member that the client does not use", hear, other, 0},
		{300, "a path to another member", learn, other, 300},
		{400, "more datagrams", hear, other, 300},
		{30_000, "the failed member is back", hear, failed, 300},
	} {
		s.env.Now = began + step.after
		step.do(step.at)
		s.followUp(m)
		if got := max(m.servedAt-began, 0); got != step.want {
			t.Errorf("%s: served after %d ms, want %d", step.what, got, step.want)
		}
	}
}

// TestFailAction uses a root that stays up, so each client is served again with its next frame.
func TestFailAction(t *testing.T) {
	t.Parallel()
	planet, dir := startRoot(t, nil), t.TempDir()
	var c config
	if err := c.setPlanet(planet, ""); err != nil {
		t.Fatal(err)
	}
	root := c.planet.Roots[0].Endpoints[0].String()
	for _, tc := range []struct {
		name, action, stderr string
		warmup               string
		code                 int
	}{
		{"served", root + " touch " + dir + "/ran", "", "2s", 0},
		{"another endpoint", "127.0.0.1:1 true", "nothing is known about the recovery", "0s", exitLimit},
		{"the command fails", root + " echo no such process; false", "no such process", "0s", exitError},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			trace := filepath.Join(t.TempDir(), "trace")
			var stdout, stderr bytes.Buffer
			code := Command(t.Context(), []string{
				"-planet", planet, "-synthetic", "-seed", strconv.Itoa(tc.code), "-loopback", "-clients", "10", "-relay", "-frame-every", "50ms",
				"-ramp", "50ms", "-warmup", tc.warmup, "-duration", "1s", "-json", "-quiet", "-trace", trace, "-at", "0s fail " + tc.action,
			}, &stdout, &stderr)
			if code != tc.code || !strings.Contains(stderr.String(), tc.stderr) {
				t.Fatalf("exit code %d, want %d; stderr:\n%s", code, tc.code, &stderr)
			}
			if code != 0 {
				return
			}
			var r Report
			lines, errTrace := os.ReadFile(trace)
			_, errRan := os.Stat(dir + "/ran")
			if err := errors.Join(json.Unmarshal(stdout.Bytes(), &r), errTrace, errRan); err != nil {
				t.Fatal(err)
			}
			if served := bytes.Count(lines, []byte(" served ")); r.Recovery.Hit != 10 || r.Recovery.All == nil || served != 10 {
				t.Errorf("%v, and %d in the trace; want all 10 served", r.Recovery, served)
			}
		})
	}
}

func TestLagIsReported(t *testing.T) {
	var s shard
	s.noteLag(time.Now().Add(-2 * time.Second))
	s.noteLag(time.Now())
	var r Report
	r.fill(&s.count, nil)
	var warnings strings.Builder
	(&table{w: io.Discard, warnings: &warnings}).line(time.Second, &s.count)
	bad := r.verdict(&config{maxLoss: -1, maxLag: time.Second})
	if r.Lag < 2000 || !strings.Contains(r.Overload, "short of CPU") || !strings.Contains(warnings.String(), "behind") || len(bad) != 1 {
		t.Errorf("lag %d ms, overload %q, warnings %q, limits %q", r.Lag, r.Overload, &warnings, bad)
	}
	if Overload(MaxLag-1, 0) != "" || Overload(0, 1) == "" {
		t.Error("want a warning for dropped datagrams, and none for a short lag")
	}
}

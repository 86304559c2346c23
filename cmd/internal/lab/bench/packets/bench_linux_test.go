package packets

import (
	"bytes"
	"encoding/json"
	"math"
	"net/netip"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
)

func TestMedian(t *testing.T) {
	for _, tc := range []struct {
		v    []float64
		want float64
	}{{nil, 0}, {[]float64{3}, 3}, {[]float64{3, 1, 2}, 2}, {[]float64{4, 1, 3, 2}, 2.5}} {
		if got := median(tc.v); got != tc.want {
			t.Errorf("median of %v: %v, want %v", tc.v, got, tc.want)
		}
	}
}

func TestBadFlags(t *testing.T) {
	for _, tc := range []struct{ args, want string }{
		{"x", "unexpected argument"},
		{"-rounds 0", "at least one round"},
		{"-clients 5", "100 clients at least"},
		{"-clients 500 -peers 100", "no fewer peers"},
		{"-server-core 1", "a core each"},
		{"-only (", "invalid value"},
		{"-other true", "must contain {port}"},
		{"-other {port}", "start the command with exec"},
		{"-other {port} -than x", "omit -than or -other"},
		{"-members 9", "1 to 5"},
		{"-mix 1s", "5s at least"},
		{"-mix 5s -identities x", "omit -wire and -identities"},
		{"-mix 5s -members 3 -restart", "omit -restart"},
		{"-mix 5s -members 2 -kill leader", "-members 3 or more"},
		{"-mix 5s -members 3 -kill all", "give largest or leader"},
		{"-restart", "give -mix"},
		{"-mix 5s -mesh 15s", "-members 2 or more"},
		{"-mix 5s -members 3 -mesh 10ms", "whole seconds"},
		{"-mix 5s -arrivals 2000", "-members 2 or more"},
		{"-mix 5s -members 3 -arrivals 2000,0", "no number of devices"},
	} {
		var out bytes.Buffer
		if err := Run(t.Context(), strings.Fields(tc.args), &out, &out); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("bench %s: %v, want %q", tc.args, err, tc.want)
		}
	}
}

func TestRestartResult(t *testing.T) {
	var got restartResult
	for second, waiting := range []int{1000, 501, 500, 11, 10, 1, 0, 0} {
		got.note(waiting, 1000, time.Duration(second)*time.Second)
	}
	if want := (restartResult{Half: 2, Most: 4, All: 6}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestMixIsThatOfRealClients compares an hour of the fleet with the captures of real clients.
func TestMixIsThatOfRealClients(t *testing.T) {
	const devices, ticks = 10, int(time.Hour / tickEvery)
	for _, tc := range []struct {
		name     string
		networks int
		want     traffic // of one device
	}{
		{"idle", 0, traffic{768, 32_000}},
		{"in a network, half with 1.14 and half with 1.16", 1, traffic{918, 55_500}},
	} {
		p := &population{root: 0x8056c2e21c, identities: syntheticDevices(vl1.PublicKey{}, devices), networks: tc.networks}
		f, err := newFleet(p, vl1.Key{}, &vl1.World{}, netip.MustParseAddrPort("127.0.0.1:9993"))
		if err != nil {
			t.Fatal(err)
		}
		for i := range devices * ticks {
			d := &f.devices[i%devices]
			d.started, d.online, d.wantsConfig = true, true, false // as if the root had answered
			f.tick(i % devices)
			f.sockets[0].n, f.sockets[1].n = 0, 0 // nothing is sent
		}
		f.close()
		got := traffic{f.sent.packets / devices, f.sent.bytes / devices}
		if got.packets != tc.want.packets || math.Abs(float64(got.bytes)/float64(tc.want.bytes)-1) > 0.05 {
			t.Errorf("%s: %+v in an hour, want %+v", tc.name, got, tc.want)
		}
	}
}

// TestReflectorCompiles checks that the reflector compiles without warnings.
func TestReflectorCompiles(t *testing.T) {
	cc := testenv.Program(t, "cc")
	out, err := exec.CommandContext(t.Context(), cc, "-O2", "-Wall", "-Werror", "-o", filepath.Join(t.TempDir(), "reflector"), "reflector/reflector.c").CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestMixAgainstACluster takes three minutes, because devices in a network repeat their requests each minute.
func TestMixAgainstACluster(t *testing.T) {
	if testing.Short() || runtime.NumCPU() < 2 {
		t.Skip("starts a cluster, and needs two cores")
	}
	t.Cleanup(func() { _ = pin(-1) })
	bin := procs.Build(t, "../../../../rootd", "../../../../rootctl")
	args := strings.Fields("-mix 5s -only network -members 3 -clients 300 -kill leader -server-core -1 -json -bin " + bin)
	var stdout, stderr bytes.Buffer
	if err := Run(t.Context(), args, &stdout, &stderr); err != nil {
		t.Fatalf("%v\n%s", err, &stderr)
	}
	var results []mixResult
	if err := json.Unmarshal(stdout.Bytes(), &results); err != nil || len(results) != 2 {
		t.Fatalf("want one member and a cluster: %v\n%s", err, &stdout)
	}
	c := results[1].Cluster
	if c.Subscriptions < 1 || c.LinkDatagrams == 0 || c.CPUToAlone == 0 || c.Recovery.Hit == 0 || c.Recovery.Most == nil {
		t.Errorf("want subscriptions, datagrams between members, and a failover:\n%s", &stdout)
	}
}

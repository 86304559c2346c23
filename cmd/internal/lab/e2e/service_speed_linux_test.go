package e2e_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

// TestServiceThroughput compares one TCP stream of a real client through a service with one on a direct path to another real client.
// The streams take all processor time, which would also disturb other tests.
func TestServiceThroughput(t *testing.T) {
	needsIdleMachine(t)
	const rounds = 5
	inOffice(t, func(o *office) {
		testenv.Program(t, "iperf3")
		server, serverIP := o.addServer(0)
		for _, c := range []*container{server, o.tablet} {
			c.must("iperf3 --server --daemon")
		}
		added := o.ctl(fmt.Sprintf("network service add home speed --to %s:5201", serverIP))
		service := regexp.MustCompile(`\b10\.\d+\.\d+\.\d+`).FindString(added)
		device := o.addressOf(o.tablet)
		o.laptop.until("ping -c 1 -W 1 %s", service)
		o.laptop.until("ping -c 1 -W 1 %s && %s peers | grep '^%s .*DIRECT'", device, o.laptop.cli(), o.tablet.address)

		for _, way := range []struct{ name, flag string }{{"up", ""}, {"down", "--reverse"}} {
			var through, direct []float64
			for range rounds {
				through, direct = append(through, o.megabits(service, way.flag)), append(direct, o.megabits(device, way.flag))
			}
			slices.Sort(through)
			slices.Sort(direct)
			t.Logf("figure: %s: %.0f Mbit/s through a service (%.0f to %.0f), %.0f between two devices (%.0f to %.0f)",
				way.name, through[rounds/2], through[0], through[rounds-1], direct[rounds/2], direct[0], direct[rounds-1])
		}
	})
}

// megabits returns how much of a stream between the laptop and an address arrives in a second.
func (o *office) megabits(address, flag string) float64 {
	o.Helper()
	var report struct {
		End struct {
			Received struct {
				BitsPerSecond float64 `json:"bits_per_second"`
			} `json:"sum_received"`
		} `json:"end"`
	}
	output := o.laptop.must("iperf3 --client %s --time 3 --omit 1 --json %s", address, flag)
	if err := json.Unmarshal([]byte(output), &report); err != nil || report.End.Received.BitsPerSecond == 0 {
		o.Fatalf("nothing has arrived from or at %s (%v):\n%s", address, err, output)
	}
	return report.End.Received.BitsPerSecond / 1e6
}

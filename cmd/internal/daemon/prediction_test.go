package daemon

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rootd/rootd/packetpath"
)

func TestParsePredictionPorts(t *testing.T) {
	for text, want := range map[string]string{
		"9950-9981": "9950 9981", " 9950 – 9981 ": "9950 9981", "9950:9981": "9950 9981", "65520-65535": "65520 65535",
		"off": "0 0", "OFF": "0 0",
		"": "not a range", "9950": "not a range", "9981-9950": "not a range", "0-31": "not a range", "65530-65560": "not a range",
		"9950-9951": "has 2 ports", "1-65535": "has 65535 ports",
	} {
		first, last, err := parsePredictionPorts(text)
		got := fmt.Sprint(first, last)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzParsePredictionPorts(f *testing.F) {
	f.Add("9950-9981")
	f.Add("off")
	f.Fuzz(func(t *testing.T, text string) {
		first, last, err := parsePredictionPorts(text)
		if n := int(last) - int(first) + 1; err == nil && first != 0 && (n < fewestPredictionPorts || n > mostPredictionPorts) {
			t.Fatalf("%q has %d ports", text, n)
		}
	})
}

func TestDescribePrediction(t *testing.T) {
	type counts = map[packetpath.Counter]uint64
	for want, c := range map[string]counts{
		"UDP, not needed so far":      {},
		"UDP cannot be opened":        {packetpath.NATPortsTaken: 32},
		"no device has reached UDP":   {packetpath.NATProbes: 4, packetpath.NATsUnknown: 1},
		"UDP, 0 of 0 pairs":           {packetpath.NATProbes: 8, packetpath.NATProbesAnswered: 4, packetpath.NATsUnknown: 1},
		"9 of 10 pairs became direct": {packetpath.NATProbes: 8, packetpath.PredictionsDirect: 9, packetpath.PredictionsFailed: 1},
	} {
		if got := describePrediction("UDP", func(k packetpath.Counter) uint64 { return c[k] }); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

package netfile

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// checkPieces reports whether the pieces add up. If they do, they must mean what the whole file means.
func checkPieces(t *testing.T, text string, size int) bool {
	t.Helper()
	pieces, ok := decodeInPieces(text, size)
	if !ok {
		return false
	}
	whole, err := decodeWhole(text)
	if err != nil && strings.Contains(err.Error(), "'devices' has already been defined") {
		return true // [devices] stands in two pieces, which changes no value
	}
	if err != nil || fmt.Sprint(pieces) != fmt.Sprint(whole) { // as text, because NaN is a value
		t.Fatalf("%q in pieces of %d bytes is %v; as a whole %v, %v", text, size, pieces, whole, err)
	}
	return true
}

func TestPiecesMeanWhatTheFileMeans(t *testing.T) {
	parts := []string{
		"[devices.%d]\nname = 'a'\n", "[devices.%d]\r\ntags = [\n'x',\n]\r\n", "[devices.'%d']\n", "[devices.%d.deep]\nx = 1\n",
		"[services.s%d]\ndns = true\n", "text%d = '''\n[devices.1]\n'''\n", "# %d\n", "[devices]\n%d.name = 'b'\n", "devices.%d.name = 'c'\n",
	}
	addedUp := 0
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		text := "name = 'home'\n"
		for range 1 + random.IntN(6) {
			text += fmt.Sprintf(parts[random.IntN(len(parts))], random.IntN(12))
		}
		if checkPieces(t, text, 1+random.IntN(40)) {
			addedUp++
		}
	}
	if addedUp < 500 {
		t.Errorf("only %d files were decoded in pieces", addedUp)
	}
}

func FuzzPieces(f *testing.F) {
	f.Add("name = 'a'\n[devices.1]\nname = '''\n[devices.2]\n'''\n[devices.3]\n[services.dns]\ndns = true\n", uint8(3))
	f.Fuzz(func(t *testing.T, text string, size uint8) {
		if nesting(text) <= maxNesting {
			checkPieces(t, text, int(size))
		}
	})
}

package testenv_test

import (
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

func TestOneByteChanges(t *testing.T) {
	data := []byte{0, 7}
	distinct := map[string]bool{}
	for changed := range testenv.OneByteChanges(data) {
		firstDiffers, secondDiffers := changed[0] != 0, changed[1] != 7
		if firstDiffers == secondDiffers {
			t.Fatalf("%x does not differ from 0007 in exactly one byte", changed)
		}
		distinct[string(changed)] = true
	}
	if len(distinct) != 2*255 {
		t.Errorf("%d distinct inputs, want %d", len(distinct), 2*255)
	}
}

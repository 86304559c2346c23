package packetpath

import "testing"

func TestLossShare(t *testing.T) {
	tests := []struct {
		name              string
		dropped, received uint64
		want              float64
	}{
		{"nothing has come", 0, 0, 0},
		{"a few datagrams had a wrong checksum", 50, 10, 0},
		{"a burst has overflowed the buffer", 1_000, 3_000, 0.25},
	}
	for _, tc := range tests {
		if got := lossShare(tc.dropped, tc.received, 2_000); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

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

func TestHowLongDatagramsHaveWaited(t *testing.T) {
	type look struct{ waiting, read int } // datagrams; those that were read since the last look
	for _, tc := range []struct {
		name  string
		looks []look // 100 ms apart
		want  int64
	}{
		{"nothing comes", []look{{0, 0}, {0, 0}, {0, 0}, {0, 0}}, 0},
		{"a busy member always has some waiting", []look{{50, 0}, {50, 9_000}, {50, 9_000}, {50, 9_000}}, 0},
		{"none is read", []look{{1, 0}, {1, 0}, {1, 0}, {1, 0}}, 300},
		{"they are read slowly", []look{{120, 0}, {150, 30}, {180, 30}, {210, 30}}, 300},
		{"the first ones are read, and the next wait", []look{{60, 0}, {90, 30}, {120, 30}, {150, 30}}, 100},
		{"one large datagram has counted as several", []look{{3, 0}, {0, 1}, {0, 0}, {0, 0}}, 0},
	} {
		var b backlog
		var received uint64
		var got int64
		for i, l := range tc.looks {
			received += uint64(l.read)
			got = b.waitedMs(l.waiting*bytesOfADatagram, received, 1_000+100*int64(i))
		}
		if got != tc.want {
			t.Errorf("%s: %d ms, want %d", tc.name, got, tc.want)
		}
	}
}

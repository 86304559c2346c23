package packetpath

import (
	"testing"
	"time"
)

func TestWhichHelloIsUnexpected(t *testing.T) {
	for since, want := range map[time.Duration]bool{
		0:                         false, // from another socket
		1900 * time.Millisecond:   false, // the same, and the stamp was rounded down
		3 * time.Second:           true,
		215 * time.Second:         true,
		225 * time.Second:         false,
		250 * time.Second:         false, // lowBandwidthMode
		5 * time.Minute:           true,  // the regular one went to another member
		50 * 365 * 24 * time.Hour: true,  // there never was one
	} {
		if got := isUnexpectedHello(since.Milliseconds()); got != want {
			t.Errorf("a HELLO %v after the last one: unexpected is %t, want %t", since, got, want)
		}
	}
}

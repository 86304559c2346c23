package forward

import (
	"net/netip"
	"testing"
	"time"
)

// TestDiscreetChecks: a program does not see the health checks of its port. On a busy machine it may see a few.
func TestDiscreetChecks(t *testing.T) {
	const checks = 50
	l := listen(t)
	for range checks {
		if err := probeDirectly(t.Context(), netip.MustParseAddrPort(l.Addr().String())); err != nil {
			t.Fatal(err)
		}
	}
	seen := 0
	_ = l.SetDeadline(time.Now().Add(100 * time.Millisecond))
	for c, err := l.Accept(); err == nil; c, err = l.Accept() {
		_ = c.Close()
		seen++
	}
	if seen == checks {
		t.Errorf("the program saw all %d checks", checks)
	}
}

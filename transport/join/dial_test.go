package join

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// fakeDial drops packets to private addresses, and refuses port 1.
func fakeDial(ctx context.Context, address string) (net.Conn, error) {
	switch {
	case strings.HasPrefix(address, "10."):
		<-ctx.Done()
		return nil, ctx.Err()
	case strings.HasSuffix(address, ":1"):
		return nil, syscall.ECONNREFUSED
	}
	conn, other := net.Pipe()
	return conn, other.Close()
}

func TestSilentAddressDoesNotDelayTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, began := Options{Dial: fakeDial, Note: func(string) {}}, time.Now()
		first, failed := o.dialFirst(t.Context(), []string{"10.1.0.5:9995", "203.0.113.1:1", "203.0.113.1:9995", "203.0.113.2:9995"})
		if first.address != "203.0.113.1:9995" || len(failed) != 1 || time.Since(began) != dialStagger {
			t.Errorf("connected to %q after %v, failed: %v", first.address, time.Since(began), failed)
		}
	})
}

func TestPrivateTokenIsNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for addresses, private := range map[string]bool{"10.1.0.5:9995 10.1.0.6:9995": true, "10.1.0.5:9995 203.0.113.1:1": false} {
			_, err := Join(t.Context(), Options{Token: &Token{Addresses: strings.Fields(addresses)}, Dial: fakeDial})
			refusal, ok := errors.AsType[*Refusal](err)
			if !ok || refusal.Code != CodeUnavailable || strings.Contains(refusal.Fix, "cluster.address") != private {
				t.Errorf("Join with %s: %#v", addresses, err)
			}
		}
	})
}

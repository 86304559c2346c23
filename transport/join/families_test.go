package join

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/pki"
)

func TestHintNamesTheFamily(t *testing.T) {
	const v4, v6 = "203.0.113.1:9995", "[2001:db8::1]:9995"
	for want, answers := range map[string]map[string]error{
		"no IPv4 route":          {v4: syscall.ENETUNREACH},
		"no IPv6 route":          {v6: syscall.EADDRNOTAVAIL},
		"is rootd running there": {v4: syscall.ECONNREFUSED, v6: syscall.ENETUNREACH},
	} {
		var addresses []string
		for _, address := range []string{v4, v6} {
			if answers[address] != nil {
				addresses = append(addresses, address)
			}
		}
		token, err := NewToken(pki.Fingerprint{1}, time.Now().Add(time.Hour), addresses...)
		if err != nil {
			t.Fatal(err)
		}
		key, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		dial := func(_ context.Context, address string) (net.Conn, error) { return nil, answers[address] }
		_, err = Join(t.Context(), Options{Token: token, Key: key, Name: "new", Address: "new.example:9995", Version: "1", Feature: 1, Dial: dial})
		if refusal, ok := errors.AsType[*Refusal](err); !ok || !strings.Contains(refusal.Fix, want) {
			t.Errorf("%v: %v, want a hint with %q", answers, err, want)
		}
	}
}

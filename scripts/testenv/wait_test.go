package testenv_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
)

func TestWaiter(t *testing.T) {
	for _, tc := range []struct {
		name        string
		takes, want time.Duration
		message     string
	}{
		{"at once", 0, 0, ""},
		{"later", 2500 * time.Millisecond, 3 * time.Second, ""},
		{"at the limit", 10 * time.Second, 10 * time.Second, ""},
		{"never", time.Hour, 11 * time.Second, "timed out after 10s: not after 11s"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var test recorder
			began := time.Now()
			testenv.Waiter{Limit: 10 * time.Second, Pause: time.Second}.NoError(&test, func() error {
				if waited := time.Since(began); waited < tc.takes {
					return fmt.Errorf("not after %v", waited)
				}
				return nil
			})
			if waited := time.Since(began); waited != tc.want || test.message != tc.message {
				t.Errorf("%s: %q after %v, want %q after %v", tc.name, test.message, waited, tc.message, tc.want)
			}
		})
	}
}

package daemon

import (
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestEndpointsByName(t *testing.T) {
	for _, c := range []struct{ list, endpoints, want string }{
		{"rootd-0=203.0.113.1:9993,rootd-1=203.0.113.2:9993", "", "[203.0.113.2:9993]"},
		{"rootd-1=203.0.113.2:9993,\n rootd-1=[2001:db8::2]:443\n", "192.0.2.1:9993", "[203.0.113.2:9993 [2001:db8::2]:443]"},
		{"rootd-0=203.0.113.1:9993", "192.0.2.1:9993", "[192.0.2.1:9993]"},
		{"rootd-0=203.0.113.1:9993", "", "has no entry for this server: add rootd-1="},
		{"203.0.113.1:9993", "", "is not NAME=ADDRESS:PORT"},
		{"rootd-0=node0:9993,rootd-1=203.0.113.2:9993", "", "the endpoint of rootd-0"},
	} {
		args := []string{"-name", "rootd-1"}
		if c.endpoints != "" {
			args = append(args, "-endpoints", c.endpoints)
		}
		inv, err := parseWith([]string{"ROOTD_ENDPOINTS_BY_NAME=" + c.list}, args, io.Discard)
		got := fmt.Sprint(inv.Config.Endpoints)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%q: %s, want %s", c.list, got, c.want)
		}
	}
}

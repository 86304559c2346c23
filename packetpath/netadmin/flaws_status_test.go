package netadmin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/problem"
)

// TestStatusNamesWhatFrontEndsBreak: each request succeeds. The status names the trouble until it is fixed.
func TestStatusNamesWhatFrontEndsBreak(t *testing.T) {
	l, s := newFrontEndAPI(t)
	c := newService(t, l)
	const (
		pool   = `"ipAssignmentPools": [{"ipRangeStart": "10.5.0.1", "ipRangeEnd": "10.5.0.9"}]`
		routes = `"routes": [{"target": "10.5.0.0/24"}, {"target": "192.168.7.0/24", "via": "10.5.0.1"}]`
	)
	for _, step := range []struct{ path, body, want string }{
		{frontEndNetwork, `"v4AssignMode": {"zt": true}`, ""},
		{frontEndDevice, `"authorized": true`, "has no IPv4 address: there is no IPv4 pool"},
		{frontEndNetwork, pool, "pool 10.5.0.1-10.5.0.9 is in no subnet"},
		{frontEndNetwork, routes, "no device has the address 10.5.0.1"},
		{frontEndDevice, `"ipAssignments": ["10.5.0.1"]`, ""},
		{frontEndDevice, `"authorized": false`, "10.5.0.1 belongs to device 1122334455, which is not authorized"},
		{frontEndDevice, `"authorized": true, "ipAssignments": ["10.5.0.1", "10.5.0.255"]`, "broadcast address"},
		{frontEndDevice, `"ipAssignments": ["10.5.0.1"]`, ""},
		{frontEndNetwork, `"dns": {"domain": "corp.lan", "servers": ["10.5.0.35"]}`, "DNS server 10.5.0.35"},
		{frontEndNetwork, `"dns": {"domain": "corp.lan", "servers": ["10.5.0.1"]}`, ""},
		{frontEndNetwork, `"routes": [{"target": "10.5.0.0/24"}, {"target": "172.32.0.0/24"}]`, "allowGlobal"},
	} {
		if status, answer := request(t, s, http.MethodPost, step.path, "{"+step.body+"}"); status != http.StatusOK {
			t.Fatalf("%s: %d %s", step.body, status, answer)
		}
		if got := strings.Join(problem.Texts(c.ListFlaws()), "\n"); !strings.Contains(got, step.want) || step.want == "" && got != "" {
			t.Errorf("after %s the status has %q, want %q", step.body, got, step.want)
		}
	}
}

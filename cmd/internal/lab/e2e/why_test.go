//go:build !quick

package e2e_test

import (
	"net/http"
	"testing"
)

// TestWhyCommand needs no real client. Its devices answer the root, but confirm no configuration.
func TestWhyCommand(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	all := s.office()
	all[1].deaf.Store(true)
	waiting := all[4].id.Address.String()
	why := func(want string, args ...string) {
		t.Helper()
		s.refuses(want, append([]string{"network", "why", "home"}, args...)...)
	}
	why("what to do: authorize it\n  rootctl network device authorize home "+waiting, "Laptop", waiting)
	why(`"cause": "silent"`, "phone", "printer", "9100/TCP", "-o", "json")
	why("laptop gets no route to 192.168.7.20", "laptop", "192.168.7.20")
	why("aa00000001 has never contacted this root", "laptop", "aa00000001")
	why("no device has the name or address scanner", "laptop", "scanner")
	why("are the same device", "laptop", all[0].id.Address.String())
	why("write icmp, tcp/PORT or udp/PORT", "laptop", "printer", "no-such-port")
	why("192.168.7.20 is not a device", "192.168.7.20", "laptop")
	why("is not the address of one host", "laptop", "224.0.0.1")
	why("TO is missing", "laptop")

	// A token for one network learns nothing about other devices, not even whether the root knows them.
	other := s.createNetwork("other")
	bearer := s.bearer("helpdesk", "--role", "viewer", "--network", "home")
	const question = "/why?from=laptop&to=aa00000001"
	s.visitor(0).gets(http.StatusOK, `"cause":"not-joined"`, "GET /v1/networks/"+s.home.String()+question, "", bearer...)
	s.visitor(0).gets(http.StatusForbidden, "only for some", "GET /v1/networks/"+other.String()+question, "", bearer...)
}

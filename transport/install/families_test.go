package install_test

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/install"
)

// The server listens in only one family, as it seems to a device that lacks the other.
func TestLineUsesTheFamilyThatWorks(t *testing.T) {
	for _, listen := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(listen, func(t *testing.T) {
			l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", listen)
			if err != nil {
				t.Skip(err)
			}
			script := func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, "echo "+r.URL.Path) }
			server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(script)}}
			server.StartTLS()
			defer server.Close()
			pin := sha256.Sum256(server.Certificate().RawSubjectPublicKeyInfo)
			link := install.Link{
				URL: fmt.Sprintf("https://127.0.0.1:%d/i/code", netip.MustParseAddrPort(l.Addr().String()).Port()),
				Pin: "sha256//" + base64.StdEncoding.EncodeToString(pin[:]), IPv6: netip.IPv6Loopback(),
			}
			for _, program := range []string{"curl", "wget"} {
				c := exec.CommandContext(t.Context(), "sh", "-c", link.ShellLine())
				c.Env = []string{"PATH=" + pathWith(t, program, program)} // without a proxy
				if output, err := c.Output(); err != nil || string(output) != "/i/code/sh\n" {
					t.Errorf("with %s: %s: %v\n%s", program, link.ShellLine(), err, output)
				}
			}
		})
	}
}

func TestScriptsHaveBothFamilies(t *testing.T) {
	link := install.Link{URL: "https://192.0.2.1/i/code", Pin: "sha256//x", IPv6: netip.MustParseAddr("2001:db8::1")}
	v := &install.Invitation{Planet: planet(), Links: []install.Link{link}}
	const both = "192.0.2.1:443:192.0.2.1,[2001:db8::1]"
	for _, c := range []struct{ text, want string }{
		{link.PowerShellLine(), " --resolve '" + both + "' https://192.0.2.1/i/code/ps1 "},
		{v.Shell(), " --resolve " + both + " https://192.0.2.1/i/code'"},
		{v.PowerShell(), " --resolve " + both + " https://192.0.2.1/i/code'"},
	} {
		if !strings.Contains(c.text, c.want) {
			t.Errorf("%q is missing in:\n%s", c.want, c.text)
		}
	}
}

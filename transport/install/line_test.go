package install_test

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	longestIPv6 = "2001:db8:ffff:ffff:ffff:ffff:ffff:%x"
	codePath    = "/i/abcdefghijklmnopqrstuvwxyz"
)

var otherPin = "sha256//" + strings.Repeat("A", 43) + "="

// largestLinks returns a link for each endpoint of the largest planet.
func largestLinks() (all []install.Link) {
	for i := range vl1.MaxRoots * vl1.MaxEndpoints {
		all = append(all, install.Link{URL: fmt.Sprintf("https://["+longestIPv6+"]:8443"+codePath, 0x1000+i), Pin: otherPin})
	}
	return all
}

// memberLinks returns the links of members that have both families.
func memberLinks(members int) (all []install.Link) {
	for i := range members {
		ipv6 := netip.MustParseAddr(fmt.Sprintf("2001:db8:1c1c:4a7e::%d", 1+i))
		all = append(all, install.Link{URL: fmt.Sprintf("https://203.0.113.%d"+codePath, 101+i), Pin: otherPin, IPv6: ipv6})
	}
	return all
}

func TestLinesFitTheirSystems(t *testing.T) {
	name := install.Link{URL: "https://zt.example.net" + codePath}
	long := memberLinks(1)
	long[0].IPv6 = netip.MustParseAddr(fmt.Sprintf(longestIPv6, 0xffff))
	for about, c := range map[string]struct {
		links   []install.Link
		hasAll  bool
		atLeast []string
	}{
		"one long address": {long, true, nil},
		"three members":    {memberLinks(3), true, nil},
		"a name":           {append([]install.Link{name}, memberLinks(3)...), true, nil},
		"twelve members":   {memberLinks(12), false, []string{".101", "::1]", ".102", "::2]", ".103", ".104", ".105"}},
		"largest planet":   {largestLinks(), false, []string{":1000]", ":1001]"}},
	} {
		line, omitted := install.ShellLine(c.links)
		if len(line+" sh --yes") > 510 || (omitted == 0) != c.hasAll {
			t.Errorf("%s: %d characters without %d addresses: %s", about, len(line), omitted, line)
		}
		for _, host := range c.atLeast {
			if !strings.Contains(line, host) {
				t.Errorf("%s: %s is missing in %s", about, host, line)
			}
		}
		if line, omitted := install.PowerShellLine(c.links); len(line) > 8191 || omitted > 0 {
			t.Errorf("%s: the line for Windows has %d characters without %d addresses", about, len(line), omitted)
		}
	}
}

// The command of a single server passes the script as an argument, and its cluster may have grown since.
func TestLargestScriptIsOneArgument(t *testing.T) {
	v := invitation()
	v.Roots, v.Names, v.Links = make([]vl1.Root, vl1.MaxRoots), homeNames(), append(largestLinks(), memberLinks(100)...)
	for i := range vl1.MaxRoots * vl1.MaxEndpoints {
		root := &v.Roots[i%vl1.MaxRoots]
		root.Endpoints = append(root.Endpoints, netip.MustParseAddrPort(fmt.Sprintf("["+longestIPv6+"]:19993", 0x1000+i)))
	}
	v.Moon.Roots, v.GatewayTo = v.Roots[:1], []netip.Prefix{netip.MustParsePrefix("192.168.7.0/24")}
	const maxArgument = 128 << 10 // MAX_ARG_STRLEN of Linux
	if size := len(v.Shell()); size >= maxArgument {
		t.Errorf("the script has %d bytes", size)
	}
}

// deadAndAlive returns links that fail in each way, and one that serves a script. Their hosts are all different.
func deadAndAlive(t *testing.T, script string) (dead []install.Link, alive install.Link) {
	t.Helper()
	serve := func(h http.HandlerFunc) (*httptest.Server, install.Link) {
		server := httptest.NewTLSServer(h)
		t.Cleanup(server.Close)
		sum := sha256.Sum256(server.Certificate().RawSubjectPublicKeyInfo)
		return server, install.Link{URL: server.URL + "/i/code", Pin: "sha256//" + base64.StdEncoding.EncodeToString(sum[:])}
	}
	isForbidden := func(http.ResponseWriter, *http.Request) {
		t.Error("the secret has reached a server that is not verified")
	}
	_, unverified := serve(isForbidden)
	unverified.Pin = ""
	_, impostor := serve(isForbidden)
	impostor.Pin = otherPin
	_, cutOff := serve(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "1000")
		_, _ = io.WriteString(w, "echo part\n")
	})
	_, hangsUp := serve(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	_, alive = serve(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, script) })
	return []install.Link{unverified, impostor, hangsUp, cutOff}, alive
}

func TestShellLineTriesEachLink(t *testing.T) {
	dead, alive := deadAndAlive(t, `echo "whole $1"; exit 7`)
	cases := []struct {
		links []install.Link
		want  string
	}{ // the line has no room for all at once
		{[]install.Link{dead[0], dead[2], dead[3], alive, dead[2]}, "whole --yes\n"},
		{[]install.Link{dead[1], alive}, "whole --yes\n"},
		{dead, ""},
	}
	for _, shell := range []string{"sh", "bash", "busybox"} {
		for _, program := range []string{"curl", "wget"} {
			t.Run(shell+" "+program, func(t *testing.T) {
				bin := t.TempDir()
				for name, program := range map[string]string{"sh": shell, program: program} {
					if err := os.Symlink(testenv.Program(t, program), filepath.Join(bin, name)); err != nil {
						t.Fatal(err)
					}
				}
				lookup := exec.CommandContext(t.Context(), filepath.Join(bin, "sh"), "-c", "command -v "+program)
				lookup.Env = []string{"PATH=" + bin}
				if found, _ := lookup.Output(); !strings.HasPrefix(string(found), bin) {
					t.Skip("this BusyBox prefers its own applet")
				}
				for _, tc := range cases {
					line, _ := install.ShellLine(tc.links)
					c := exec.CommandContext(t.Context(), "sh", "-c", line+" sh --yes")
					c.Env = []string{"PATH=" + bin} // without a proxy
					output, err := c.Output()
					if err == nil || string(output) != tc.want || (c.ProcessState.ExitCode() == 7) != (tc.want != "") {
						t.Errorf("%s: %v\n%s", line, err, output)
					}
				}
			})
		}
	}
}

func TestPowerShellLineTriesEachLink(t *testing.T) {
	w := newWindows(t)
	dead, alive := deadAndAlive(t, "'who' +\n'le'")
	line, _ := install.PowerShellLine(append(slices.Clip(dead), alive))
	if output, err := w.command(line).Output(); err != nil || string(output) != "whole\n" {
		t.Errorf("%s: %v\n%s", line, err, output)
	}
	line, _ = install.PowerShellLine(dead)
	w.says(w.command(line), false, "No server could be reached")
}

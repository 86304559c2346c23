package install_test

import (
	"crypto/sha256"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/install"
)

func TestNoTunSpendsNoUse(t *testing.T) {
	if testing.Short() {
		t.Skip("the script waits for the interface")
	}
	d := invitedDevice(t, nil)
	d.remove("dev/net/tun")
	d.remove("bin/sleep")
	output, err := d.redeem()
	if d.has(oldPlanet, ""); err == nil || !strings.Contains(output, "there is no tun device") {
		t.Errorf("%v\n%s", err, output)
	}
}

// TestZeroTierAsFirstProcess: the script cannot restart it, so it takes two runs. It finds the home by the arguments of the process.
func TestZeroTierAsFirstProcess(t *testing.T) {
	d := invitedDevice(t, map[string]string{
		"srv/zt/planet": oldPlanet, "proc/1/comm": "zerotier-one\n", "proc/1/status": "Uid:\t0\t0\t0\t0\n",
		"proc/77/comm": "zerotier-one\n", "proc/77/status": "Uid:\t1000\t0\t0\t0\n", "proc/77/cmdline": "zerotier-one\x00",
	})
	d.remove("systemd")
	d.write("proc/1/cmdline", "/usr/sbin/zerotier-one\x00-U\x00"+d.root+"/srv/zt/\x00")
	d.write("bin/client", d.read("bin/zerotier-cli"))
	d.write("bin/zerotier-cli", strings.ReplaceAll("#!/bin/sh\n[ \"$1\" = -DROOT/srv/zt ] && shift && exec ROOT/bin/client \"$@\"", "ROOT", d.root))
	for range 2 {
		output, err := d.redeem()
		if err == nil || !strings.Contains(output, "not used yet") || d.read("srv/zt/planet.before") != oldPlanet {
			t.Fatalf("%v\n%s", err, output)
		}
	}
	d.write("running", d.read("srv/zt/planet"))
	if output, err := d.redeem(); err != nil || !strings.Contains(output, "Welcome.") {
		t.Errorf("%v\n%s", err, output)
	}
	d.has(oldPlanet, invitedTo) // the usual home is that of another user's process
}

// pathWith returns a directory that has only sh, and a program under a name.
func pathWith(t *testing.T, name, program string) string {
	t.Helper()
	bin := t.TempDir()
	for name, program := range map[string]string{"sh": "sh", name: program} {
		if err := os.Symlink(testenv.Program(t, program), filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	return bin
}

// TestLineWithWget: the secret of the link reaches only a server that is verified.
func TestLineWithWget(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		_, _ = io.WriteString(w, "echo script")
	}))
	defer server.Close()
	sum := sha256.Sum256(server.Certificate().RawSubjectPublicKeyInfo)
	pin := "sha256//" + base64.StdEncoding.EncodeToString(sum[:])
	for name, c := range map[string]struct {
		program, pin string
		works        bool
	}{
		"its key":                {"wget", pin, true},
		"another key":            {"wget", "sha256//" + strings.Repeat("A", 43) + "=", false},
		"an unknown CA":          {"wget", "", false},
		"BusyBox with a pin":     {"busybox", pin, false},
		"BusyBox, an unknown CA": {"busybox", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			line := exec.CommandContext(t.Context(), "sh", "-c", install.Link{URL: server.URL + "/i/code", Pin: c.pin}.ShellLine())
			line.Env = []string{"PATH=" + pathWith(t, "wget", c.program)}
			output, err := line.CombinedOutput()
			if (err == nil) != c.works || (requests.Swap(0) == 1) != c.works || strings.HasSuffix(string(output), "script\n") != c.works {
				t.Errorf("%v\n%s", err, output)
			}
		})
	}
}

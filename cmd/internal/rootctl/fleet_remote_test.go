package rootctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestFleetOverPorts checks that an "admin" entry can be a cluster port or a socket. For a port, rootctl prefers the certificate that the
// fleet file names for that cluster.
func TestFleetOverPorts(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "fleet.toml")
	text := "[[cluster]]\nname = 'alice'\nadmin = ['127.0.0.1:1']\ncert = 'alice.pem'\n[[cluster]]\nname = 'bob'\nadmin = ['127.0.0.1:1']\n[[cluster]]\nname = 'carol'\nadmin = ['/nowhere/admin.sock']\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := openFleet(&env{pass: "mine.pem"}, file)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for cluster, want := range map[string]string{
		"alice": "cannot reach the server at 127.0.0.1:1: --cert: there is no file alice.pem",
		"bob":   "cannot reach the server at 127.0.0.1:1: --cert: there is no file mine.pem",
		"carol": "cannot reach rootd at /nowhere/admin.sock: there is no such socket",
	} {
		if _, err := c.Of[cluster][0].Status(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", cluster, err, want)
		}
	}
}

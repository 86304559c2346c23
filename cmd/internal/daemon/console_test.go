package daemon

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
)

// TestConsoleWithWrongCertificate: the error for a login link names the certificate and key files.
func TestConsoleWithWrongCertificate(t *testing.T) {
	dir := t.TempDir()
	pair, err := ownCertificate()
	if err != nil {
		t.Fatal(err)
	}
	other, err := ownCertificate()
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{"pair.pem": pair, "other.pem": other, "empty.pem": nil} {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, files := range [][2]string{{"missing.pem", "pair.pem"}, {"pair.pem", "missing.pem"}, {"pair.pem", "other.pem"}, {"empty.pem", "pair.pem"}} {
		cfg := DefaultConfig()
		cfg.Console.Listen = netip.MustParseAddrPort("192.0.2.1:9996")
		cfg.Console.Certificate, cfg.Console.Key = filepath.Join(dir, files[0]), filepath.Join(dir, files[1])
		m := newMember(&cfg, cluster.ThisMachine(), slog.New(slog.DiscardHandler))
		m.dir, m.cluster = &datadir.Dir{Path: dir}, new(cluster.Cluster)
		m.dir.Meta.Cluster = "0123456789"
		m.listenConsole(t.Context())
		_, err := m.logins.OpenConsole(t.Context(), admin.ConsoleRequest{})
		if err == nil || m.web != nil || !strings.Contains(err.Error(), cfg.Console.Certificate) || !strings.Contains(err.Error(), cfg.Console.Key) {
			t.Errorf("%v: %v", files, err)
		}
	}
}

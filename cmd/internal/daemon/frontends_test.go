package daemon

import (
	"bytes"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm/cluster"
)

// TestFrontendsPortTaken: rootd runs without the API for front ends, and logs why it is missing.
func TestFrontendsPortTaken(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	var log bytes.Buffer
	cfg := DefaultConfig()
	cfg.Frontends.Listen = []netip.AddrPort{netip.MustParseAddrPort(taken.Addr().String())}
	m := newMember(&cfg, cluster.ThisMachine(), slog.New(slog.NewTextHandler(&log, nil)))
	m.listenFrontends(t.Context())
	if line := log.String(); len(m.frontends) != 0 || !strings.Contains(line, "no API for front ends") || !strings.Contains(line, taken.Addr().String()) {
		t.Errorf("%d listeners, log: %s", len(m.frontends), line)
	}
}

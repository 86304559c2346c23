package daemon

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"github.com/rootd/rootd/cmd/internal/host/config"
	"github.com/rootd/rootd/cmd/internal/host/webport"
)

// openTCPPorts opens the addresses of tcp.listen, and returns what has failed. Only the default gives way to a web server.
func (m *member) openTCPPorts(ctx context.Context) ([]net.Listener, error) {
	addrs, _ := served(m.cfg.TCP.Listen)
	if !slices.Equal(m.cfg.TCP.Listen, DefaultConfig().TCP.Listen) {
		return m.openTCP(ctx, addrs)
	}
	note, err := webport.Read(m.dir.Path)
	if err != nil {
		m.log.Warn("the note about a web server is damaged: correct or delete it", "error", err)
	}
	if note == nil {
		listeners, err := m.openTCP(ctx, addrs)
		if !errors.Is(err, syscall.EADDRINUSE) {
			return listeners, err
		}
		for _, l := range listeners { // the web server may add the other family later
			_ = l.Close()
		}
		if note, err = webport.Leave(m.dir.Path, webport.ReadListeners()); err != nil {
			m.log.Warn("rootd may take TCP port 443 at its next start: set tcp.listen", "error", err)
		}
		m.log.Warn("TCP port 443 is in use", "hint", note.Advice())
	}
	m.webServer = note
	others := make([]netip.AddrPort, len(addrs))
	for i, addr := range addrs {
		others[i] = netip.AddrPortFrom(addr.Addr(), note.Port)
	}
	return m.openTCP(ctx, others)
}

func (m *member) openTCP(ctx context.Context, addrs []netip.AddrPort) (listeners []net.Listener, failed error) {
	for _, addr := range addrs {
		l, err := m.listenForTCPClients(ctx, addr)
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		listeners = append(listeners, l)
	}
	return listeners, failed
}

// describeTCP returns the line of rootctl status about the TCP port for devices.
func (m *member) describeTCP() string {
	text := ""
	switch {
	case m.tcp != nil:
		text = strings.Join(config.Texts(m.tcp.Addrs()), ", ")
	case m.tcpFailure != nil:
		text = "none: " + strings.ReplaceAll(m.tcpFailure.Error(), "\n", "; ") + "; set tcp.listen to a free port, or \"off\""
	}
	if m.webServer != nil {
		text += "; port 443 is left to " + m.webServer.Holder()
	}
	return text
}

package main

import (
	"context"
	"net/netip"

	"github.com/rootd/rootd/cmd/internal/portal"
)

// listenForProxy opens the port for a web server in front of the public pages. If that fails, rootd still serves clients.
func (m *member) listenForProxy(ctx context.Context) {
	if at := m.cfg.Pages.Proxy; at.IsValid() {
		var err error
		if m.proxy, err = m.platform.ListenTCP(ctx, at.String()); err != nil {
			m.log.Warn("no pages for a web server: correct pages.proxy", "error", err)
		}
	}
}

func (m *member) newPortal() *portal.Portal {
	o := portal.Options{Cluster: m.cluster, Identity: m.dir.Identity, Networks: m.networks, Listens: m.servesPages, Logger: m.log}
	o.ForeignRoots, o.ListensIPv6 = m.upstream.Serving, m.servesPagesIPv6
	if c := &m.cfg.Console; c.Certificate != "" {
		o.Certificate = (&certificateFiles{certificate: c.Certificate, key: c.Key}).get
	}
	return portal.New(o)
}

// servesPages returns the public address at which the relay takes browsers, or the zero value.
func (m *member) servesPages() netip.AddrPort {
	if at := m.servesTCP(); at.IsValid() {
		return at
	}
	return m.servesPagesIPv6()
}

// servesPagesIPv6 is like servesPages, for IPv6 alone.
func (m *member) servesPagesIPv6() netip.AddrPort {
	if m.tcp == nil {
		return netip.AddrPort{}
	}
	for _, l := range m.tcp.Addrs() {
		for _, e := range m.cluster.Endpoints() {
			if l.Addr().Is6() && e.Addr().Is6() {
				return netip.AddrPortFrom(e.Addr(), l.Port())
			}
		}
	}
	return netip.AddrPort{}
}

// servePages serves the public pages until ctx ends. A failure does not stop rootd.
func (m *member) servePages(ctx context.Context, operators portal.Operators) {
	if err := m.portal.Load().Run(ctx, operators, m.proxy); err != nil {
		m.log.Warn("no public pages", "error", err)
	}
}

package daemon

import (
	"context"
	"fmt"
	"strings"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/transport/problem"
)

const expressConversations = 1 << 16 // 8 MiB

// openExpress loads the XDP program for relays. Without it, all relayed packets use the sockets.
func (m *member) openExpress() *express.Table {
	if m.cfg.Relay.Express == "off" || m.spare == nil {
		return nil
	}
	l, err := express.Open(express.Options{Logger: m.log, Listen: m.sockets.Addrs(), Conversations: expressConversations, Native: m.cfg.Relay.Express == "native"})
	if err != nil {
		m.withoutExpress(err)
		return nil
	}
	m.express = l
	return l.Table
}

// runExpress returns nil: without the program, the sockets relay.
func (m *member) runExpress(ctx context.Context) error {
	if before := m.predecessor; before != nil {
		before.AwaitClose(ctx) // an interface takes only one program
	}
	if err := m.express.Run(ctx); err != nil {
		m.withoutExpress(err)
	}
	return nil
}

func (m *member) withoutExpress(err error) {
	reason := fmt.Sprintf("relay.express does not work, so all relays use the sockets: %v", err)
	m.notExpress.Store(&reason)
	m.log.Warn("configuration", "reason", reason)
}

// expressState reports which interfaces use the XDP program, and why the others do not.
func (m *member) expressState() (works string, warnings []problem.Problem) {
	const failed = "does not work: see rootctl doctor"
	if reason := m.notExpress.Load(); reason != nil {
		return failed, problem.ExpressFailing.If("", *reason)
	}
	if m.express == nil {
		return "", nil
	}
	var on []string
	for _, i := range m.express.Interfaces() {
		if i.Mode == "" {
			warnings = append(warnings, problem.ExpressFailing.Newf(i.Name, "relay.express does not work on %s: %s", i.Name, i.Reason))
		} else {
			on = append(on, fmt.Sprintf("%s (%s)", i.Name, i.Mode))
		}
	}
	if len(on) == 0 && len(warnings) > 0 {
		return failed, warnings
	}
	if len(on) == 0 {
		return "waits for relays", warnings
	}
	c := m.root.Stats().Counters
	return fmt.Sprintf("on %s, %d of %d relayed packets", strings.Join(on, ", "), c[packetpath.RelayExpress], c[packetpath.Relayed]), warnings
}

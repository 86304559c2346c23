package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
)

const (
	messageTimeout   = 10 * time.Second // of a dial and of a message; a snapshot gets more, by its size
	connsPerMember   = 4                // idle connections that are kept open
	messagesInFlight = 16               // in a pipeline; half of them may be commit notices
)

// NewTransport returns the transport between the members of a cluster: Raft's own, over the connections of a mux. They end when the
// transport is closed, or with ctx.
//
// Raft knows a server by its ID, the member's number, but dials an address. mux verifies who answers there. So the transport dials an
// address that names both:
//
//	3@203.0.113.7:9995   member 3 at this address
//	203.0.113.7:9995     any member of the cluster
//
// advertise is the host:port at which others dial this member. lookup returns that of another member, from memory. It takes precedence over
// the address in Raft's configuration, so an address may change without a log entry.
func NewTransport(ctx context.Context, m *mux.Mux, advertise string, lookup func(pki.MemberID) (string, bool)) (*Transport, error) {
	if _, _, err := net.SplitHostPort(advertise); err != nil {
		return nil, fmt.Errorf("address %q of this member: %w", advertise, err)
	}
	ln, err := m.Listen(mux.Raft)
	if err != nil {
		return nil, err
	}
	l := &streamLayer{mux: m, ln: ln, advertise: streamAddr(advertise), conns: map[*streamConn]struct{}{}}
	l.ctx, l.cancel = context.WithCancel(ctx)
	return &Transport{layer: l, NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:                  l,
		ServerAddressProvider:   directory{self: m.Self().ID, lookup: lookup},
		Logger:                  hclog.NewNullLogger(),
		MaxPool:                 connsPerMember,
		MaxRPCsInFlight:         messagesInFlight,
		Timeout:                 messageTimeout,
		MsgpackUseNewTimeFormat: true,
	})}, nil
}

// Transport is Raft's transport between members, which can be muted.
type Transport struct {
	*raft.NetworkTransport
	layer *streamLayer
}

// errMuted is returned while this member must not take part in Raft.
var errMuted = errors.New("this member does not take part in elections for now")

// Mute closes all connections and refuses new ones, until it is called with false. A muted member neither votes nor confirms entries.
func (t *Transport) Mute(on bool) {
	l := t.layer
	l.mu.Lock()
	l.muted = on
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	if on {
		for _, c := range conns {
			_ = c.Close()
		}
	}
}

// streamLayer makes Raft's connections. Any goroutine may use it. Raft's transport closes it.
type streamLayer struct {
	mux       *mux.Mux
	ln        net.Listener
	advertise streamAddr
	ctx       context.Context // of dials; ends with Close
	cancel    context.CancelFunc

	mu     sync.Mutex // guards the following
	closed bool
	muted  bool
	conns  map[*streamConn]struct{}
}

var _ raft.StreamLayer = (*streamLayer)(nil)

// Accept returns the next connection of a member.
func (l *streamLayer) Accept() (net.Conn, error) {
	for {
		c, err := l.ln.Accept()
		if err != nil {
			return nil, err
		}
		if t, err := l.track(c); !errors.Is(err, errMuted) {
			return t, err
		}
	}
}

func (l *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	want, at, err := parseAddress(address)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	muted := l.muted
	l.mu.Unlock()
	if muted {
		return nil, errMuted
	}
	ctx := l.ctx
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	c, err := l.mux.Dial(ctx, mux.Raft, at, want)
	if err != nil {
		return nil, err
	}
	return l.track(c)
}

// Close ends Accept and all connections. Raft's transport keeps some in a pool, and does not close those.
func (l *streamLayer) Close() error {
	l.mu.Lock()
	l.closed = true
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	l.cancel()
	err := l.ln.Close()
	for _, c := range conns {
		_ = c.Close()
	}
	return err
}

func (l *streamLayer) Addr() net.Addr { return l.advertise }

type streamAddr string

func (streamAddr) Network() string  { return "tcp" }
func (a streamAddr) String() string { return string(a) }

// streamConn is a connection that is closed together with its layer.
type streamConn struct {
	net.Conn
	layer *streamLayer
}

func (l *streamLayer) track(c net.Conn) (net.Conn, error) {
	t := &streamConn{c, l}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closed:
		_ = c.Close()
		return nil, net.ErrClosed
	case l.muted:
		_ = c.Close()
		return nil, errMuted
	}
	l.conns[t] = struct{}{}
	return t, nil
}

func (c *streamConn) Close() error {
	c.layer.mu.Lock()
	delete(c.layer.conns, c)
	c.layer.mu.Unlock()
	return c.Conn.Close()
}

// memberAddress is the address to dial for a member, see [NewTransport].
func memberAddress(m pki.MemberID, at string) raft.ServerAddress {
	return raft.ServerAddress(m.String() + "@" + at)
}

// parseAddress is the reverse of memberAddress. A plain host:port is member 0: any.
func parseAddress(a raft.ServerAddress) (m pki.MemberID, at string, err error) {
	at = string(a)
	if id, rest, ok := strings.Cut(at, "@"); ok {
		if m, err = pki.ParseMemberID(id); err != nil {
			return 0, "", fmt.Errorf("raft address %q: %w", a, err)
		}
		at = rest
	}
	host, port, err := net.SplitHostPort(at)
	if err != nil || host == "" || port == "" || strings.Contains(at, "@") {
		return 0, "", fmt.Errorf("raft address %q: want [ID@]host:port", a)
	}
	return m, at, nil
}

// directory gives the transport the current addresses of the members.
type directory struct {
	self   pki.MemberID
	lookup func(pki.MemberID) (string, bool)
}

var _ raft.ServerAddressProvider = directory{}

// ServerAddr implements [raft.ServerAddressProvider]. After an error the transport dials the address in Raft's configuration.
func (d directory) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	m, err := pki.ParseMemberID(string(id))
	if err != nil {
		return "", err
	}
	at, ok := d.lookup(m)
	switch {
	case !ok:
		return "", fmt.Errorf("member %d: %w", m, ErrNoServer)
	case m == d.self: // Raft sends this address to the others
		return raft.ServerAddress(at), nil
	}
	return memberAddress(m, at), nil
}

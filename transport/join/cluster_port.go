package join

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// A member needs the cluster port in both directions. Before a join, the members connect to the machine's port, where a [Responder]
// answers, and the machine connects to theirs.

// ConnectWithin is how long a test of a cluster port waits.
const ConnectWithin = 4 * time.Second

// PortTest is the result of one connection to a cluster port.
type PortTest struct {
	From     string `json:"from"`     // the name of a member, or of the joining machine
	Address  string `json:"address"`  // host:port
	Protocol string `json:"protocol"` // "TCP" or "UDP"
	OK       bool   `json:"ok"`
	Why      string `json:"why,omitempty"` // reason, if it failed
}

// NewPortTest returns the result of a test that has ended with an error, or with nil.
func NewPortTest(from, address, protocol string, err error) PortTest {
	t := PortTest{From: from, Address: address, Protocol: protocol, OK: err == nil}
	timeout, isNetError := errors.AsType[net.Error](err)
	switch {
	case isNetError && timeout.Timeout():
		t.Why = "no answer"
	case err != nil:
		t.Why = err.Error()
	}
	return t
}

// Refusal returns the problem that a failed test of TCP is, or nil. Members can do without UDP: they then relay packets over TCP.
func (t PortTest) Refusal() *Refusal {
	if t.OK || t.Protocol != "TCP" {
		return nil
	}
	_, port, _ := net.SplitHostPort(t.Address)
	return &Refusal{
		Code: CodeUnreachable, Forceable: true,
		Why: fmt.Sprintf("%s cannot connect to the cluster port %s: %s", t.From, t.Address, t.Why),
		Fix: fmt.Sprintf("open TCP and UDP port %s between all servers, in both directions; "+
			"if a server has just failed, wait until rootctl status shows it as down; --force overrides this", port),
	}
}

// ListenClusterPort opens the cluster port of the machine: on the address if the machine has it, otherwise on all addresses. It returns
// an error if the port is in use, as by a proxy in front of rootd.
func (r *Responder) ListenClusterPort(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	if ip, err := netip.ParseAddr(host); err == nil && r.listenAt(net.JoinHostPort(ip.String(), port)) == nil {
		return nil
	}
	if err := r.listenAt(":" + port); err != nil {
		return fmt.Errorf("open the cluster port: %w", err)
	}
	if port != strconv.Itoa(usualPort) {
		_ = r.listenAt(":" + strconv.Itoa(usualPort)) // a NAT may forward the port to this one
	}
	return nil
}

func (r *Responder) listenAt(address string) error {
	listener, err := r.sockets.Listen("tcp", address)
	if err != nil {
		return err
	}
	socket, err := r.sockets.ListenPacket("udp", address)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	r.listeners, r.conns = append(r.listeners, listener), append(r.conns, socket)
	return nil
}

// greeting tells a member that it has reached the joining machine, and no other program.
func greeting(who *vl1.Identity) string { return "rootd join " + who.Address.String() + "\n" }

// greet answers connections until the listener is closed.
func (r *Responder) greet(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, greeting(r.Identity())) // this fits into the buffer of the socket; the other side reports a failure
		_ = conn.Close()
	}
}

var errOtherProgram = errors.New("another program or machine answers there")

// Dialer opens a TCP connection.
type Dialer = func(ctx context.Context, address string) (net.Conn, error)

// ReachResponder connects to the cluster port of a joining machine, at any of its addresses. It returns where that has succeeded.
func ReachResponder(ctx context.Context, dial Dialer, who *vl1.Identity, addresses ...string) (at netip.AddrPort, err error) {
	conn, err := dialAny(ctx, dial, addresses)
	if err != nil {
		return at, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(ConnectWithin))
	got := make([]byte, len(greeting(who)))
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != greeting(who) {
		return at, errOtherProgram
	}
	return netip.ParseAddrPort(conn.RemoteAddr().String())
}

// ReachMembers connects from a joining machine to each member that is up. alternatives returns the addresses to try if a member does not
// answer at its own.
func ReachMembers(ctx context.Context, dial Dialer, from string, members []Member, alternatives func(*Member) []string) []PortTest {
	members = slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Status != "up" || m.Address == "" })
	tests := make([]PortTest, len(members))
	var dialing sync.WaitGroup
	for i, m := range members {
		dialing.Go(func() {
			conn, err := dialAny(ctx, dial, append([]string{m.Address}, alternatives(&m)...))
			if err == nil {
				_ = conn.Close()
			}
			tests[i] = NewPortTest(from, m.Address, "TCP", err)
		})
	}
	dialing.Wait()
	return tests
}

// dialAny tries each address that is not empty once, in turn. It returns the error of the first.
func dialAny(ctx context.Context, dial Dialer, addresses []string) (net.Conn, error) {
	var first error
	for i, address := range addresses {
		if address == "" || slices.Contains(addresses[:i], address) {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, ConnectWithin)
		conn, err := dial(attempt, address)
		cancel()
		if err == nil {
			return conn, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, cmp.Or(first, errors.New("it has no address"))
}

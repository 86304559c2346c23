package world

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/rootctl"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// commandResult is what a command has left on the screen.
type commandResult struct {
	stdout, stderr string
	code           int
}

// rootctl runs a command that reads no input, as an operator does in a shell on this machine.
func (h *host) rootctl(ctx context.Context, args ...string) error {
	shell := &incarnation{host: h} // its sockets do not end with rootd
	at := terminal{input: strings.NewReader(""), screen: new(strings.Builder)}
	if o := shell.runRootctl(ctx, identities(h.w, identityOfDevices, 1)[0], at, args); o.code != 0 {
		return fmt.Errorf("%s: rootctl %s: %s", h.name, strings.Join(args, " "), o.stderr)
	}
	return nil
}

// terminal is the input and the output of one command.
type terminal struct {
	input         io.Reader
	isInteractive bool
	screen        *strings.Builder // gets the standard output
}

// runRootctl runs the real rootctl in this process.
func (l *incarnation) runRootctl(ctx context.Context, prober *vl1.SecretIdentity, at terminal, args []string) commandResult {
	var stderr strings.Builder
	variables := map[string]string{"ROOTD_DATA_DIR": l.host.dir}
	machine := rootctl.Machine{
		Stdin: at.input, Stdout: at.screen, Stderr: &stderr, Now: l.platform().Now, Network: l.rootctlNetwork(prober),
		Getenv: func(name string) string { return variables[name] }, Interactive: at.isInteractive,
	}
	code := rootctl.Run(ctx, machine, slices.Concat(args, []string{"--output=json"}))
	return commandResult{at.screen.String(), stderr.String(), code}
}

// rootctlNetwork returns the network of this process.
func (l *incarnation) rootctlNetwork(proberIdentity *vl1.SecretIdentity) *rootctl.Network {
	h, p := l.host, l.platform()
	prober := probe.New(p.DialUDP)
	prober.UseIdentity(proberIdentity)
	return &rootctl.Network{
		DialTCP: p.DialTCP,
		DialAdmin: func(ctx context.Context, _ string) (net.Conn, error) {
			return p.DialTCP(ctx, netip.AddrPortFrom(h.v4, adminPort).String())
		},
		Prober: prober,
		Sockets: join.Sockets{
			Listen: func(_, address string) (net.Listener, error) {
				at, err := netip.ParseAddrPort(address)
				if err != nil {
					return nil, err
				}
				return h.w.tcp.Host(h.v4).Listen(at.Port())
			},
			ListenPacket: func(_, address string) (net.PacketConn, error) {
				at, err := netip.ParseAddrPort(address)
				if err != nil {
					return nil, err
				}
				socket, err := l.listenUDP(at, udp.Options{})
				if err != nil {
					return nil, err
				}
				return &packetConn{socket: socket}, nil
			},
		},
	}
}

// packetConn is a socket of a world, with the methods that rootctl calls.
type packetConn struct {
	net.PacketConn
	socket udp.Conn
}

func (c *packetConn) Close() error { return c.socket.Close() }

func (c *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	batch := []udp.Message{{Buf: b}}
	if n, err := c.socket.Read(batch); n == 0 {
		return 0, nil, err
	}
	return batch[0].N, net.UDPAddrFromAddrPort(batch[0].Addr), nil
}

func (c *packetConn) WriteTo(b []byte, to net.Addr) (int, error) {
	_, err := c.socket.NewSender(1).Write([]udp.Message{{Buf: b, N: len(b), Addr: to.(*net.UDPAddr).AddrPort()}})
	return len(b), err
}

// machineFlags describe the machine to a command that makes it a member.
func (h *host) machineFlags() []string {
	flags := []string{"--name", h.name, "--start=false"}
	for _, endpoint := range h.endpoints() {
		flags = append(flags, "--endpoint", endpoint.String())
	}
	return flags
}

package daemon

import (
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/rootctl"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// commandLine are the arguments of rootctl.
type commandLine []string

// value returns the last value of a flag, or "".
func (args commandLine) value(flag string) (value string) {
	for i, arg := range args {
		if after, found := strings.CutPrefix(arg, flag+"="); found {
			value = after
		} else if arg == flag && i+1 < len(args) {
			value = args[i+1]
		}
	}
	return value
}

// backup returns the backup that a restore names, or "".
func (args commandLine) backup() string {
	if args[0] == "restore" && len(args) > 1 && !strings.HasPrefix(args[1], "-") {
		return args[1]
	}
	return args.value("--from")
}

// commandResult is what a command has left on the screen.
type commandResult struct {
	stdout, stderr string
	code           int
}

// complaint returns the error and its hint, or "" if the command has succeeded.
func (o commandResult) complaint() string {
	if o.code == 0 {
		return ""
	}
	// Notes come first, and may name other commands.
	return strings.TrimSpace(o.stderr[max(0, strings.LastIndex(o.stderr, "rootctl: ")):])
}

// rootctl runs a command as an operator does in a shell on this machine.
func (c *container) rootctl(args ...string) commandResult {
	shell := &incarnation{host: c.host} // its sockets do not end with rootd
	return c.runRootctl(c.d.Context(), shell, "", args)
}

// mustRootctl is rootctl for a command that has no reason to fail. It decodes the output into result, unless that is nil.
func (c *container) mustRootctl(result any, args ...string) {
	c.d.Helper()
	o := c.rootctl(args...)
	if o.code != 0 {
		c.d.Fatalf("%s: rootctl %s: %s", c.name, strings.Join(args, " "), o.stderr)
	}
	if result != nil {
		c.d.must(json.Unmarshal([]byte(o.stdout), result))
	}
}

// runRootctl runs the real rootctl. If that has begun a new epoch, it compares the plan that was printed with the model.
func (c *container) runRootctl(ctx context.Context, process *incarnation, stdin string, args commandLine) commandResult {
	return c.converse(ctx, process, &dialogue{input: strings.NewReader(stdin)}, args)
}

// converse is runRootctl with an operator who may answer prompts.
func (c *container) converse(ctx context.Context, process *incarnation, with *dialogue, args commandLine) commandResult {
	before := c.storedEpoch()
	o := process.runRootctl(ctx, c.proberIdentity, with, args)
	mayRestore := args[0] == "restore" || args[0] == "recover" || args.value("--from") != ""
	if !mayRestore || c.storedEpoch() == before || ctx.Err() != nil {
		return o
	}
	var printed struct {
		Plan   *restore.Plan
		Others []restore.Other
	}
	if err := json.Unmarshal([]byte(o.stdout), &printed); err != nil || printed.Plan == nil || o.code != 0 {
		c.d.Errorf("%s: rootctl %q has begun a new epoch, but does not say so: %+v", c.name, args, o)
		return o
	}
	c.d.checkRestore(c, args, printed.Plan, printed.Others)
	c.d.checkAgreed(with, printed.Plan, printed.Others)
	return o
}

// runRootctl runs the real rootctl in this process.
func (l *incarnation) runRootctl(ctx context.Context, prober *vl1.SecretIdentity, with *dialogue, args commandLine) commandResult {
	var stderr strings.Builder
	variables := map[string]string{"ROOTD_DATA_DIR": l.host.dir}
	machine := rootctl.Machine{
		Stdin: with, Stdout: &with.screen, Stderr: &stderr, Now: l.platform().Now, Network: l.rootctlNetwork(prober),
		Getenv: func(name string) string { return variables[name] }, Interactive: with.input == nil,
	}
	code := rootctl.Run(ctx, machine, slices.Concat(args, []string{"--output=json"}))
	return commandResult{with.screen.String(), stderr.String(), code}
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

//go:build !linux

package handover

import (
	"context"
	"net"
	"net/netip"

	"github.com/rootd/rootd/transport/udp"
)

// On other systems, the first process is the only one. The Linux files document the API.

const (
	Supported = false
	Self      = ""
)

type Process struct {
	Sockets
	Predecessor *Channel
}

func Current(func()) (*Process, error) { return new(Process), nil }

func (*Process) Installed() string                                { return "" }
func (*Process) Supervised() bool                                 { return false }
func (*Process) Supervises() (string, bool)                       { return "", false }
func (*Process) Notify(string) error                              { return ErrUnsupported }
func (*Process) ExitsOrderly()                                    {}
func (*Process) Start(string, []Shared) (*Successor, error)       { return nil, ErrUnsupported }
func (*Process) Retire(context.Context, *Successor, string) error { return ErrUnsupported }

func (*Process) Supervise(context.Context, Policy, func(string)) (Exit, error) {
	return Exit{}, ErrUnsupported
}

type Successor struct{ *Channel }

func (*Successor) Abort() Exit { return Exit{} }

type carrier struct{ net.Conn }

func (*Channel) SendSockets(string, []net.Conn) error      { return ErrUnsupported }
func (*Channel) ReceiveSockets(string) ([]net.Conn, error) { return nil, ErrUnsupported }

type Sockets struct{}

func (*Sockets) UDP(addr netip.AddrPort, o udp.Options, open udp.ListenFunc) (udp.Conn, error) {
	return open(addr, o)
}

func (*Sockets) Listener(_ string, open func() (net.Listener, error)) (net.Listener, error) {
	return open()
}

func (*Sockets) Unix(path string, open func(string) (net.Listener, error)) (net.Listener, error) {
	return open(path)
}

func (*Sockets) Own()                              {}
func (*Sockets) Disown()                           {}
func (*Sockets) Share() ([]Shared, func(), error)  { return nil, nil, ErrUnsupported }
func (*Sockets) StopReading(context.Context) error { return ErrUnsupported }

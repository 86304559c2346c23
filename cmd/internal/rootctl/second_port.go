package rootctl

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"syscall"

	"github.com/spf13/pflag"

	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
)

// offeredPort is the UDP port that most networks let through, because browsers use it.
const offeredPort = 443

// secondPort is a UDP port for clients beside the first one. Some networks block 9993.
//
// A closed port in the planet delays new clients, and is a critical problem. So the port is a default only for join on a terminal, where
// the members probe it first. Nobody can probe it for init.
type secondPort struct {
	text    string // the flag
	port    uint16 // 0: none
	offered bool   // added by default, not by the flag
}

// flag adds --second-port. byDefault describes the default of the command.
func (s *secondPort) flag(f *pflag.FlagSet, byDefault string) {
	f.StringVar(&s.text, "second-port", "",
		"an additional UDP port, such as 443, for devices whose network blocks the first one; open it in the firewall (default: "+byDefault+")")
}

// extend adds the port to endpoints. isProbed is set if the caller drops an offered port that the members do not reach.
func (s *secondPort) extend(sockets join.Sockets, endpoints []netip.AddrPort, isProbed bool) ([]netip.AddrPort, error) {
	switch s.text {
	case "none":
		return endpoints, nil
	case "":
		chosen := slices.ContainsFunc(endpoints, func(e netip.AddrPort) bool { return e.Port() != defaultPort })
		if !isProbed || chosen || 2*len(endpoints) > vl1.MaxEndpoints || bindable(sockets, endpoints, offeredPort) != nil {
			return endpoints, nil
		}
		s.port, s.offered = offeredPort, true
	default:
		port, err := strconv.ParseUint(s.text, 10, 16)
		if err != nil || port == 0 {
			return nil, usageError("--second-port %s: want a UDP port, or none", s.text)
		}
		s.port = uint16(port)
		if err := bindable(sockets, endpoints, s.port); errors.Is(err, syscall.EADDRINUSE) {
			return nil, &userError{what: "--second-port", err: err, hint: "stop the program that uses the port, or choose another one"}
		}
	}
	all := slices.Clone(endpoints)
	for _, e := range endpoints {
		if further := netip.AddrPortFrom(e.Addr(), s.port); !slices.Contains(all, further) {
			all = append(all, further)
		}
	}
	return vl1.Interleave(all), nil
}

// bindable returns why this machine cannot serve a UDP port in the families of the endpoints, or nil.
func bindable(sockets join.Sockets, endpoints []netip.AddrPort, port uint16) error {
	for _, e := range endpoints {
		network := "udp6"
		if e.Addr().Is4() {
			network = "udp4"
		}
		c, err := sockets.ListenPacket(network, fmt.Sprintf(":%d", port))
		if err != nil {
			return err
		}
		_ = c.Close()
	}
	return nil
}

// without returns the endpoints without those of the second port.
func (s *secondPort) without(endpoints []netip.AddrPort) []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(endpoints), func(e netip.AddrPort) bool { return s.port != 0 && e.Port() == s.port })
}

// compared returns the endpoints that must match when init runs again. It omits the port that earlier versions added by default.
func (s *secondPort) compared(endpoints []netip.AddrPort) []netip.AddrPort {
	return slices.DeleteFunc(slices.Clone(endpoints), func(e netip.AddrPort) bool {
		return s.text == "" && e.Port() == offeredPort && slices.Contains(endpoints, netip.AddrPortFrom(e.Addr(), defaultPort))
	})
}

// whyUnusable returns the reason why a port that was added by default cannot be used, according to the plan of a join, or "".
func (s *secondPort) whyUnusable(e *env, r *join.Options, p *join.Plan) string {
	if !s.offered {
		return ""
	}
	for _, probe := range p.Probes {
		if probe.Endpoint.Port() == s.port && !probe.OK {
			return "other servers do not reach it. To use it, open it in the firewall and add --second-port " + fmt.Sprint(s.port)
		}
	}
	if delta := planDelta(e, r, p); delta != nil && len(delta.LeftOut) > 0 {
		return "the planet has no room for it"
	}
	return ""
}

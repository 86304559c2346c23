package input

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// AddrPort reads an IP address with a port: "203.0.113.5:9993", "[2001:db8::5]:9993", or with a slash as ZeroTier writes it. If the port is
// missing, the error suggests the given one.
func AddrPort(s string, port uint16) (netip.AddrPort, error) {
	s = strings.TrimSpace(s)
	text := s
	if addr, p, ok := strings.Cut(s, "/"); ok {
		text = net.JoinHostPort(strings.Trim(addr, "[]"), p)
	}
	ap, err := netip.ParseAddrPort(text)
	if err != nil {
		if why := Unbracketed(s, port); why != "" {
			return netip.AddrPort{}, fmt.Errorf("%q %s", s, why)
		}
		// Eight groups and a port are unambiguous without brackets.
		i := max(0, strings.LastIndexByte(s, ':'))
		if ap, err = netip.ParseAddrPort("[" + s[:i] + "]" + s[i:]); err != nil || !ap.Addr().Is6() {
			return netip.AddrPort{}, fmt.Errorf("%q is not an IP address with a port, such as 203.0.113.5:%d or [2001:db8::5]:%d", s, port, port)
		}
	}
	if ap.Addr().Zone() != "" {
		return netip.AddrPort{}, fmt.Errorf("%q names an interface: use an address without a zone", s)
	}
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port()), nil
}

// Unbracketed explains what is wrong with an IP address whose port is missing or ambiguous, as in "2001:db8::1:9993". It suggests the given
// port. It returns "" for any other text.
func Unbracketed(s string, port uint16) string {
	a, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(s, "["), "]"))
	if err != nil {
		return ""
	}
	whole := netip.AddrPortFrom(a, port)
	if i := strings.LastIndexByte(s, ':'); i > 0 && s[0] != '[' {
		if split, err := netip.ParseAddrPort("[" + s[:i] + "]" + s[i:]); err == nil && split.Port() != 0 {
			return fmt.Sprintf("can be read in two ways: write %s if its last part is the port, %s if it is not", split, whole)
		}
	}
	return fmt.Sprintf("has no port: write %s", whole)
}

package admin

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/vl1"
)

// NetworkService is a service that every member offers at addresses in a network.
type NetworkService struct {
	Name      string           `json:"name" limit:"63"`      // a label of a DNS name
	Addresses []netip.Addr     `json:"addresses" limit:"30"` // empty in a change: keep the current ones, or choose free ones
	DNS       bool             `json:"dns"`                  // it answers DNS queries about the network
	Proxy     bool             `json:"proxy_protocol"`       // connections to targets begin with a PROXY header, which names the device
	Forwards  []ServiceForward `json:"forwards" limit:"64"`
	Down      []string         `json:"down,omitempty"` // targets that the answering member cannot reach
}

// ServiceForward maps a port of a service to a target.
type ServiceForward struct {
	Protocol string `json:"protocol"` // tcp or udp
	Port     uint16 `json:"port"`
	To       string `json:"to"`               // IP address or host name, and port, as members reach it
	Member   string `json:"member,omitempty"` // the member that uses this target; empty: the default for all members
}

// Service returns a service of the network by its name.
func (n *Network) Service(name string) (*NetworkService, bool) {
	for i := range n.Services {
		if n.Services[i].Name == name {
			return &n.Services[i], true
		}
	}
	return nil, false
}

// ServiceDevice returns a service as a device to evaluate rules with: the root, with the addresses of the service and the tags of all
// services.
func (n *Network) ServiceDevice(name string, root vl1.Address) (*Device, bool) {
	s, ok := n.Service(name)
	if !ok {
		return nil, false
	}
	d := &Device{Address: root, Name: name, Authorized: true, Tags: n.ServiceTags}
	for _, ip := range s.Addresses {
		d.IPs = append(d.IPs, netip.PrefixFrom(ip, ip.BitLen()))
	}
	return d, true
}

// ForwardText formats the forwards of a service for [ParseForward]. It merges TCP and UDP forwards that are otherwise equal.
func (s *NetworkService) ForwardText() (all []string) {
	for i, f := range s.Forwards {
		other := f
		if other.Protocol = "tcp"; f.Protocol == "tcp" {
			other.Protocol = "udp"
		}
		protocol := "/" + f.Protocol
		if j := slices.Index(s.Forwards, other); j >= 0 {
			if j < i {
				continue
			}
			protocol = ""
		}
		text := f.To + protocol
		if !strings.HasSuffix(f.To, fmt.Sprintf(":%d", f.Port)) {
			text = fmt.Sprintf("%d=%s", f.Port, text)
		}
		if f.Member != "" {
			text += "@" + f.Member
		}
		all = append(all, text)
	}
	return all
}

// ServiceText describes the targets of a service.
func (n *Network) ServiceText(s *NetworkService) string {
	parts := s.ForwardText()
	if s.DNS {
		names := []string{"names in " + n.DNS.Domain}
		if n.SharedDomain {
			names[0] += " (shared)"
		}
		if resolvers := n.ResolverTexts(); len(resolvers) > 0 {
			names[0] += ", others from"
			names = append(names, resolvers...)
			if resolvers[0] == SystemResolver && !n.ResolvesOtherNames() {
				names[1] += " (not in a public network)"
			}
		}
		parts = append(names, parts...)
	}
	if s.Proxy {
		parts = append(parts, "(PROXY protocol)")
	}
	if len(n.ServiceTags) > 0 {
		parts = append(parts, "(tags "+n.ServiceTagsText()+")")
	}
	for _, to := range s.Down {
		parts = append(parts, "(this server does not reach "+to+")")
	}
	return strings.Join(parts, " ")
}

// ServiceTagsText formats the tags of the services for [SplitTags] and [Network.ParseTag].
func (n *Network) ServiceTagsText() string {
	all := make([]string, len(n.ServiceTags))
	for i, t := range n.ServiceTags {
		all[i] = n.TagText(t)
	}
	return strings.Join(all, " ")
}

// ParseForward reads [PORT=]ADDRESS:PORT[/tcp|/udp][@MEMBER]. Without a protocol it returns both.
func ParseForward(text string) ([]ServiceForward, error) {
	refuse := func(format string, args ...any) ([]ServiceForward, error) {
		return nil, fmt.Errorf("%s: %s", text, fmt.Sprintf(format, args...))
	}
	rest, member, at := strings.Cut(strings.TrimSpace(text), "@")
	member, last, ok := strings.Cut(member, "/")
	if ok {
		rest += "/" + last
	}
	if at && member == "" {
		return refuse("the name of a server is missing after @")
	}
	if scheme, host, ok := strings.Cut(rest, "://"); ok {
		return refuse("write an address and a port, such as %s, without %s://", withoutScheme(scheme, host), scheme)
	}
	rest, protocol, _ := strings.Cut(rest, "/")
	if protocol = strings.ToLower(protocol); protocol != "" && protocol != "tcp" && protocol != "udp" {
		return refuse("the protocol is tcp or udp, not %s", protocol)
	}
	front, target, own := strings.Cut(rest, "=")
	if !own {
		target = rest
	}
	to, port, err := parseTarget(target)
	if err != nil {
		return refuse("%s", err)
	}
	f := ServiceForward{Port: port, To: to, Member: member}
	if own {
		if f.Port, err = parsePort(front); err != nil {
			if m, port, ok := strings.Cut(front, ":"); ok {
				return refuse("write the server at the end: %s=%s@%s", port, target, m)
			}
			return refuse("%s", err)
		}
	}
	var all []ServiceForward
	for _, p := range []string{"tcp", "udp"} {
		if protocol == "" || protocol == p {
			f.Protocol = p
			all = append(all, f)
		}
	}
	return all, nil
}

// withoutScheme returns the address and port that a URL means.
func withoutScheme(scheme, rest string) string {
	host, _, _ := strings.Cut(rest, "/")
	port := map[bool]string{true: ":80", false: ":443"}[scheme == "http"]
	for _, text := range []string{host, host + port} {
		if to, _, err := parseTarget(text); err == nil {
			return to
		}
	}
	return "10.0.0.5" + port
}

func parsePort(text string) (uint16, error) {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q is not a port from 1 to 65535", text)
	}
	return uint16(n), nil
}

// parseTarget reads an IP address or a host name, with a port. Its errors explain common mistakes.
func parseTarget(text string) (to string, port uint16, err error) {
	fail := func(format string, args ...any) (string, uint16, error) { return "", 0, fmt.Errorf(format, args...) }
	if ip, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		if i := strings.LastIndexByte(text, ':'); i > 0 && text[0] != '[' {
			if _, err := netip.ParseAddr(text[:i]); err == nil {
				return fail("write an IPv6 address in brackets: [%s]:%s", text[:i], text[i+1:])
			}
		}
		return fail("the port is missing, as in %s", netip.AddrPortFrom(ip, 443))
	}
	if _, err := parsePort(text); err == nil {
		return fail("the address is missing: write 127.0.0.1:%s for a program on every server", text)
	}
	host, portText, hasPort := strings.CutLast(text, ":")
	if !hasPort && isHost(text) {
		return fail("the port is missing, as in %s:443", text)
	}
	if !hasPort {
		return fail("%q is not an address with a port, such as 10.0.0.5:443", text)
	}
	if port, err = parsePort(portText); err != nil {
		return "", 0, err
	}
	if host == "" || host == "*" {
		return fail("the address is missing: write 127.0.0.1:%d for a program on every server", port)
	}
	if a, err := netip.ParseAddrPort(text); err == nil {
		if a.Addr().IsUnspecified() || a.Addr().IsMulticast() {
			return fail("%s is not the address of a machine", a.Addr())
		}
		return a.String(), port, nil
	}
	if first, rest, ok := strings.Cut(text, ":"); ok && strings.Contains(rest, ":") {
		if _, _, err := parseTarget(rest); err == nil {
			return fail("write %s=%s", first, rest)
		}
	}
	if !isHost(host) {
		return fail("%q is neither an IP address nor the name of a host", host)
	}
	return strings.ToLower(host) + fmt.Sprintf(":%d", port), port, nil
}

// isHost reports whether a text is the name of a host. A text that ends in a number is a mistyped IP address.
func isHost(s string) bool {
	return strings.Trim(s[strings.LastIndexByte(s, '.')+1:], "0123456789") != "" &&
		!strings.ContainsFunc(s, func(r rune) bool {
			return r > unicode.MaxASCII || r != '-' && r != '.' && r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r)
		})
}

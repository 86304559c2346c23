package network

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// SplitDNSLevel is the first feature level at which a network can share its domain, and a suffix can have a resolver of its own.
const SplitDNSLevel = 8

const maxSuffixResolvers = 32

// SuffixResolver is a DNS server that answers for a domain and the names below it.
type SuffixResolver struct {
	Suffix  string // in lower case, without a final dot
	Address string // IP address and port
}

// String returns "suffix=address".
func (r SuffixResolver) String() string { return r.Suffix + "=" + r.Address }

// DNSService returns the first service of a network that answers DNS queries.
func (n *Network) DNSService() (*Service, bool) {
	if i := slices.IndexFunc(n.Services, func(s Service) bool { return s.Names }); i >= 0 {
		return &n.Services[i], true
	}
	return nil, false
}

// AllResolvers returns the addresses of the resolvers of a network, with those of suffixes. Each appears once.
func (n *Network) AllResolvers() (all []netip.AddrPort) {
	add := func(text string) {
		if at, err := netip.ParseAddrPort(text); err == nil && !slices.Contains(all, at) { // the log accepts only valid ones
			all = append(all, at)
		}
	}
	for _, text := range n.Resolvers {
		add(text)
	}
	for _, r := range n.SuffixResolvers {
		add(r.Address)
	}
	return all
}

func (n *Network) checkResolvers() error {
	if len(n.Resolvers) > MaxResolvers {
		return fmt.Errorf("%w DNS servers for other names: %d, at most %d", ErrInvalid, len(n.Resolvers), MaxResolvers)
	}
	if len(n.SuffixResolvers) > maxSuffixResolvers {
		return fmt.Errorf("%w DNS servers for suffixes: %d, at most %d", ErrInvalid, len(n.SuffixResolvers), maxSuffixResolvers)
	}
	for i, text := range n.Resolvers {
		if err := n.checkResolver("other names", text, slices.Contains(n.Resolvers[:i], text)); err != nil {
			return err
		}
	}
	for i, r := range n.SuffixResolvers {
		if !isSuffix(r.Suffix) {
			return fmt.Errorf("%w suffix %q of a DNS server: it is not a domain in lower case", ErrInvalid, r.Suffix)
		}
		if err := n.checkResolver(r.Suffix, r.Address, slices.Contains(n.SuffixResolvers[:i], r)); err != nil {
			return err
		}
	}
	return nil
}

func (n *Network) checkResolver(names, text string, isRepeated bool) error {
	a, err := netip.ParseAddrPort(text)
	if err != nil || a.String() != text || a.Port() == 0 || a.Addr().IsUnspecified() || a.Addr().IsMulticast() {
		return fmt.Errorf("%w DNS server for %s: %q is not an IP address and a port", ErrInvalid, names, text)
	}
	if _, own := n.Service(a.Addr()); own || isRepeated {
		return fmt.Errorf("%w DNS server for %s: %s is a service of the network, or named twice", ErrInvalid, names, text)
	}
	return nil
}

func isSuffix(text string) bool {
	const maxName, maxLabel = 253, 63
	isBad := func(label string) bool {
		return label == "" || len(label) > maxLabel || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != ""
	}
	return len(text) <= maxName && !slices.ContainsFunc(strings.Split(text, "."), isBad)
}

func (w *wire) suffixResolver(r *SuffixResolver) {
	w.string(&r.Suffix)
	w.string(&r.Address)
}

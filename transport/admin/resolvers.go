package admin

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"golang.org/x/net/idna"
)

// SuffixResolver is a DNS server that answers for a domain and the names below it.
type SuffixResolver struct {
	Suffix  string         `json:"suffix" limit:"253"` // in lower case, without a final dot
	Address netip.AddrPort `json:"address"`
}

// String returns the form that [ParseSuffixResolver] reads.
func (r SuffixResolver) String() string { return r.Suffix + "=" + r.Address.String() }

// ParseResolver reads the address of a DNS server, with or without a port.
func ParseResolver(text string) (netip.AddrPort, error) {
	if ip, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return netip.AddrPortFrom(ip, 53), nil
	}
	a, err := netip.ParseAddrPort(text)
	if err != nil || a.Port() == 0 {
		return a, errors.New(strconv.Quote(text) + " is not the IP address of a DNS server, such as 9.9.9.9")
	}
	return a, nil
}

// ParseSuffixResolver reads SUFFIX=ADDRESS. The suffix may begin with "*." or "~", as other programs write it.
func ParseSuffixResolver(text string) (r SuffixResolver, err error) {
	suffix, address, hasSuffix := strings.Cut(text, "=")
	suffix = strings.Trim(strings.TrimLeft(strings.TrimSpace(suffix), "*~"), ".")
	if !hasSuffix || suffix == "" {
		return r, fmt.Errorf("%q is not a domain with its DNS server, such as corp.example=10.0.0.53", text)
	}
	if CheckDomain(suffix) == nil {
		r.Suffix, err = idna.ToASCII(strings.ToLower(suffix))
	}
	if r.Suffix == "" || err != nil {
		return r, fmt.Errorf("%q is not a domain: write the domain first, as in corp.example=10.0.0.53", suffix)
	}
	r.Address, err = ParseResolver(strings.TrimSpace(address))
	return r, err
}

// SystemResolver stands for [NetworkSettings.SystemResolvers] in a list of resolvers.
const SystemResolver = "system"

// ResolvesOtherNames reports whether the DNS service of a network answers for the names of the internet.
func (n *NetworkSettings) ResolvesOtherNames() bool {
	return len(n.Resolvers) > 0 || (n.SystemResolvers && !n.Public)
}

// ResolverTexts formats all resolvers of a network for [Change.SetResolvers].
func (n *NetworkSettings) ResolverTexts() (all []string) {
	if n.SystemResolvers && len(n.Resolvers) == 0 {
		all = append(all, SystemResolver)
	}
	for _, at := range n.Resolvers {
		all = append(all, at.String())
	}
	for _, r := range n.SuffixResolvers {
		all = append(all, r.String())
	}
	return all
}

// SetResolvers replaces all resolvers of a network with words of the form [SUFFIX=]ADDRESS, or [SystemResolver].
func (c *Change) SetResolvers(n *Network, words []string) (err error) {
	var plain, suffixed []string
	for _, word := range words {
		switch {
		case word == SystemResolver:
			c.SystemResolvers = true
		case strings.Contains(word, "="):
			suffixed = append(suffixed, word)
		default:
			plain = append(plain, word)
		}
	}
	if c.SystemResolvers && len(plain) > 0 {
		return fmt.Errorf("both %s and %s would answer for all other names: choose one", SystemResolver, plain[0])
	}
	if c.SystemResolvers || n.SystemResolvers { // an older server refuses the field
		c.Mark(&c.SystemResolvers)
	}
	c.Mark(&c.Resolvers)
	if len(suffixed)+len(n.SuffixResolvers) > 0 { // an older server refuses the field
		c.Mark(&c.SuffixResolvers)
	}
	c.Resolvers, err = ReadAll(plain, ParseResolver)
	if err != nil {
		return err
	}
	c.SuffixResolvers, err = ReadAll(suffixed, ParseSuffixResolver)
	return err
}

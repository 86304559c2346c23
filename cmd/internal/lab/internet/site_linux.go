package internet

import (
	"context"
	"fmt"
	"net/netip"
)

// Site is a machine with an uplink. Site N owns 45.N.0.0/16 and 2a00:N::/32, because clients treat the ranges for documentation as private.
type Site struct {
	*Machine
	Place4, Place6 Place // for IPv4 and IPv6

	internet *Internet
	number   byte
	uplink   int          // the TUN device
	used     byte         // the last byte of the newest IPv4 address
	ipv4     []netip.Addr // guarded by internet.mu
}

// uplinkQueue is how many packets of a site wait for [Internet.Run]. The kernel drops the rest, and its default of 500 is less than a root
// relays in one burst.
const uplinkQueue = 8192

// AddSite adds a site with one address of each family. All sites must be added before [Internet.Run].
func (n *Internet) AddSite(ctx context.Context, name string, place4, place6 Place) (*Site, error) {
	machine, err := NewMachine(ctx, name)
	if err != nil {
		return nil, err
	}
	s := &Site{Machine: machine, Place4: place4, Place6: place6, internet: n, number: byte(len(n.sites) + 1)}
	err = machine.Do(func() (err error) {
		s.uplink, err = OpenTUN("wan")
		return err
	})
	if err != nil {
		return nil, err
	}
	n.sites = append(n.sites, s)
	s.ipv4 = []netip.Addr{s.nextIPv4()}
	return s, s.IP(ctx,
		fmt.Sprintf("link set wan txqueuelen %d up", uplinkQueue),
		fmt.Sprintf("address add %v/32 dev wan", s.IPv4()),
		fmt.Sprintf("address add %v/128 dev wan", s.IPv6()),
		"route add 0.0.0.0/0 dev wan",
		"route add ::/0 dev wan")
}

func (s *Site) nextIPv4() netip.Addr {
	s.used = s.used%250 + 1
	return netip.AddrFrom4([4]byte{45, s.number, 0, s.used})
}

// IPv4 returns the first IPv4 address.
func (s *Site) IPv4() netip.Addr {
	s.internet.mu.Lock()
	defer s.internet.mu.Unlock()
	return s.ipv4[0]
}

// IPv6 returns the IPv6 address.
func (s *Site) IPv6() netip.Addr { return s.ipv6(0, 1) }

func (s *Site) ipv6(subnet, host byte) netip.Addr {
	return netip.AddrFrom16([16]byte{0: 0x2a, 3: s.number, 7: subnet, 15: host})
}

// Prefixes returns the IPv4 prefix and the IPv6 prefix that the site owns.
func (s *Site) Prefixes() [2]netip.Prefix {
	return [2]netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{45, s.number}), 16), netip.PrefixFrom(s.ipv6(0, 0), 32)}
}

// AddIPv4 gives the site one more IPv4 address.
func (s *Site) AddIPv4(ctx context.Context) (netip.Addr, error) {
	address := s.nextIPv4()
	s.internet.mu.Lock()
	s.ipv4 = append(s.ipv4, address)
	s.internet.mu.Unlock()
	return address, s.IP(ctx, fmt.Sprintf("address add %v/32 dev wan", address))
}

// Renumber replaces the first IPv4 address. A NAT forgets its connections with it.
func (s *Site) Renumber(ctx context.Context) error {
	old := s.IPv4()
	address := s.nextIPv4()
	s.internet.mu.Lock()
	s.ipv4[0] = address
	s.internet.mu.Unlock()
	return s.IP(ctx, fmt.Sprintf("address add %v/32 dev wan", address), fmt.Sprintf("address del %v/32 dev wan", old))
}

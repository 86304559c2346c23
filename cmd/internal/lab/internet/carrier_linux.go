package internet

import (
	"context"
	"fmt"
	"net/netip"
)

// Carrier is a provider's NAT with several homes behind it, which share one public IPv4 address.
//
// That address is on no interface. So a packet from one home to another goes out to the internet and comes back, and [Internet.Pass]
// decides whether the NAT has a hairpin.
type Carrier struct {
	*Site
	homes byte
}

// AddCarrier makes a site a carrier. Its NAT keeps the port of a sender if that is free.
func AddCarrier(ctx context.Context, site *Site) (*Carrier, error) {
	shared, err := site.AddIPv4(ctx)
	if err != nil {
		return nil, err
	}
	if err := site.IP(ctx, fmt.Sprintf("address del %v/32 dev wan", shared)); err != nil {
		return nil, err
	}
	return &Carrier{Site: site}, startRouting(ctx, site.Machine, fmt.Sprintf(`oifname "wan" snat to %v`, shared), usualTimeout)
}

// AddHome puts a machine behind an ordinary router of its own. Of the methods of a [Home], use only those of its machine.
func (c *Carrier) AddHome(ctx context.Context, name string) (*Home, error) {
	c.homes++
	router, err := NewMachine(ctx, name)
	if err != nil {
		return nil, err
	}
	// Each home has a link of its own, so two homes do not reach each other at their routers' private addresses.
	link := fmt.Sprint("home", c.homes)
	gateway := netip.AddrFrom4([4]byte{100, 64, c.homes, 1})
	err = c.IP(ctx,
		fmt.Sprintf("link add %s up type veth peer name wan netns %s", link, router.Path()),
		fmt.Sprintf("address add %v/24 dev %s", gateway, link))
	if err != nil {
		return nil, err
	}
	err = router.IP(ctx,
		"link set wan up",
		fmt.Sprintf("address add %v/24 dev wan", gateway.Next()),
		fmt.Sprintf("route add default via %v", gateway))
	if err != nil {
		return nil, err
	}
	if err := makeRouter(ctx, router, Ordinary); err != nil {
		return nil, err
	}
	machine, err := NewMachine(ctx, name)
	if err != nil {
		return nil, err
	}
	h := &Home{Machine: machine, Router: c.Site, inner: router, host: 10 + c.homes}
	if err := connect(ctx, router, machine, "eth0"); err != nil {
		return nil, err
	}
	return h, addresses(ctx, router, machine, "eth0", h.private(1), h.PrivateIPv4())
}

package internet

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
)

// Home is a machine behind a router. The router lets in only answers, also for IPv6.
type Home struct {
	*Machine
	Router *Site

	inner *Machine // the router next to the machine; its namespace ends if nothing refers to it
	host  byte     // the last byte of the private address
}

// AddHome makes a site a router, and puts a machine behind it. A double NAT has no IPv6.
func AddHome(ctx context.Context, router *Site, nat NAT, ipv4, ipv6 bool) (*Home, error) {
	machine, err := NewMachine(ctx, router.Name)
	if err != nil {
		return nil, err
	}
	h := &Home{Machine: machine, Router: router, host: 10}
	if err := makeRouter(ctx, router.Machine, nat); err != nil {
		return nil, err
	}
	inner := router.Machine
	if nat == Double {
		if inner, err = addInnerRouter(ctx, router); err != nil {
			return nil, err
		}
	}
	h.inner = inner
	if err := connect(ctx, inner, machine, "eth0"); err != nil {
		return nil, err
	}
	if ipv4 {
		err = addresses(ctx, inner, machine, "eth0", h.private(1), h.private(h.host))
	}
	if ipv6 {
		err = errors.Join(err, addresses(ctx, inner, machine, "eth0", router.ipv6(1, 1), router.ipv6(1, 10)))
	}
	return h, err
}

func addInnerRouter(ctx context.Context, outer *Site) (*Machine, error) {
	inner, err := NewMachine(ctx, outer.Name)
	if err != nil {
		return nil, err
	}
	if err := connect(ctx, outer.Machine, inner, "wan"); err != nil {
		return nil, err
	}
	if err := makeRouter(ctx, inner, Ordinary); err != nil {
		return nil, err
	}
	return inner, addresses(ctx, outer.Machine, inner, "wan", netip.MustParseAddr("100.64.0.1"), netip.MustParseAddr("100.64.0.2"))
}

func (h *Home) private(host byte) netip.Addr {
	return netip.AddrFrom4([4]byte{192, 168, h.Router.number, host})
}

// PrivateIPv4 returns the address of the machine in its LAN.
func (h *Home) PrivateIPv4() netip.Addr { return h.private(h.host) }

const dropErrors = `
table inet errors {
	chain out { type filter hook output priority 0; icmp type destination-unreachable drop; icmpv6 type packet-too-big drop; }
}
`

// Narrow limits the size of the IP packets that the router passes in both directions. The machine keeps its own MTU, as behind PPPoE or a
// tunnel. The router fragments larger packets if they allow it, and otherwise drops them, with or without an ICMP error.
func (h *Home) Narrow(ctx context.Context, mtu int, sendsErrors bool) error {
	if !sendsErrors {
		if _, err := h.Router.Run(ctx, dropErrors, "nft", "-f", "-"); err != nil {
			return err
		}
	}
	// A smaller MTU on the interface to the machine would drop its packets before the router sees them.
	return h.Router.IP(ctx,
		fmt.Sprintf("link set wan mtu %d", mtu),
		fmt.Sprintf("route add %v dev lan mtu lock %d", h.PrivateIPv4(), mtu),
		fmt.Sprintf("route add %v dev lan mtu lock %d", h.Router.ipv6(1, 10), mtu))
}

// Move gives the machine another private address and the router another public one, as in another Wi-Fi.
func (h *Home) Move(ctx context.Context) error {
	old := h.private(h.host)
	h.host = 10 + (h.host-9)%200
	err := h.IP(ctx,
		fmt.Sprintf("address del %v/24 dev eth0", old),
		fmt.Sprintf("address add %v/24 dev eth0", h.private(h.host)),
		fmt.Sprintf("route replace default via %v", h.private(1)))
	return errors.Join(err, h.Router.Renumber(ctx))
}

// connect joins the interface "lan" of a router to an interface of a machine.
func connect(ctx context.Context, router, machine *Machine, name string) error {
	if err := router.IP(ctx, fmt.Sprintf("link add lan up type veth peer name %s netns %s", name, machine.Path())); err != nil {
		return err
	}
	return machine.IP(ctx, "link set "+name+" up")
}

// addresses gives both ends of a connection an address, and the machine its default route.
func addresses(ctx context.Context, router, machine *Machine, name string, gateway, address netip.Addr) error {
	bits := 24
	if address.Is6() {
		bits = 64
	}
	if err := router.IP(ctx, fmt.Sprintf("address add %v/%d dev lan", gateway, bits)); err != nil {
		return err
	}
	return machine.IP(ctx, fmt.Sprintf("address add %v/%d dev %s", address, bits, name), fmt.Sprintf("route add default via %v", gateway))
}

const routerRules = `
table ip home {
	chain out { type nat hook postrouting priority 100; %s; }
}
table inet firewall {
	chain own { type filter hook input priority 0; iifname "wan" ct state new drop; }
	chain lan { type filter hook forward priority 0; iifname "wan" ct state new drop; }
}
`

// usualTimeout is the silence, in seconds, after which a router forgets a UDP connection.
const usualTimeout = 180

func makeRouter(ctx context.Context, m *Machine, nat NAT) error {
	if nat == Forgetful {
		return startRouting(ctx, m, nat.rule(), 30)
	}
	return startRouting(ctx, m, nat.rule(), usualTimeout)
}

func startRouting(ctx context.Context, m *Machine, natRule string, timeout int) error {
	if _, err := m.Run(ctx, fmt.Sprintf(routerRules, natRule), "nft", "-f", "-"); err != nil {
		return err
	}
	return errors.Join(
		m.Sysctl("ipv4/ip_forward", 1),
		m.Sysctl("ipv6/conf/all/forwarding", 1),
		m.Sysctl("netfilter/nf_conntrack_udp_timeout_stream", timeout))
}

func (nat NAT) rule() string {
	const masquerade = `oifname "wan" masquerade`
	switch nat {
	case Ordinary:
		return masquerade
	case Counting:
		ports := make([]string, 20_000)
		for i := range ports {
			ports[i] = fmt.Sprintf("%d : %d", i, 20000+i)
		}
		const counting = `oifname "wan" meta l4proto udp masquerade to : numgen inc mod %d map { %s }; %s`
		return fmt.Sprintf(counting, len(ports), strings.Join(ports, ", "), masquerade)
	default:
		return masquerade + " fully-random"
	}
}

package network

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// A shared address moves between devices, as with keepalived. The network sets it on no interface. It certifies each holder as an owner,
// and gives the address to nobody else.

// SharedLevel is the first feature level at which devices have shared addresses.
const SharedLevel = 8

const maxShared = 8 // of one device

// severalHolders stands in [Set.holders] for the devices that share an address. No device can have this address.
const severalHolders vl1.Address = 0xff << 32

func byIPAndDevice(a, b holderItem) bool {
	if a.network == b.network && a.ip == b.ip {
		return a.device < b.device
	}
	return byIP(a, b)
}

// Sharers returns the devices that share an address, ascending. They need not be authorized.
func (s *Set) Sharers(id vl2.NetworkID, ip netip.Addr) (all []vl1.Address) {
	first := holderItem{network: id, ip: ip.As16()}
	s.get().sharers.AscendGreaterOrEqual(first, func(i holderItem) bool {
		isSame := i.network == id && i.ip == first.ip
		if isSame {
			all = append(all, i.device)
		}
		return isSame
	})
	return all
}

// isShared reports whether devices share an address.
func (s *Set) isShared(id vl2.NetworkID, ip netip.Addr) bool { return len(s.Sharers(id, ip)) > 0 }

func (w *Writer) linkShared(d *Device) {
	for _, ip := range d.Shared {
		w.s.sharers.ReplaceOrInsert(holderItem{d.Network, ip.As16(), d.Address})
		w.s.holders.ReplaceOrInsert(holderItem{d.Network, ip.As16(), severalHolders})
	}
}

func (w *Writer) unlinkShared(d *Device) {
	for _, ip := range d.Shared {
		w.s.sharers.Delete(holderItem{d.Network, ip.As16(), d.Address})
		if !w.s.isShared(d.Network, ip) {
			w.free(d.Network, ip, severalHolders)
			w.released(d.Network)
		}
	}
}

// checkShared refuses an address that would be shared and belong to one holder, too.
func (w *Writer) checkShared(d *Device) error {
	if len(d.Shared) > maxShared {
		return fmt.Errorf("%w device %s: %d shared addresses, at most %d", ErrInvalid, d.Address, len(d.Shared), maxShared)
	}
	for i, ip := range d.Shared {
		holder, isHeld := w.s.Holder(d.Network, ip)
		switch {
		case !ip.IsGlobalUnicast() || ip.Is4In6():
			return fmt.Errorf("%w shared address %s: no host can have it", ErrInvalid, ip)
		case slices.Contains(d.Shared[:i], ip):
			return fmt.Errorf("%w shared address %s: named twice", ErrInvalid, ip)
		case isHeld && holder == cluster:
			return fmt.Errorf("%w shared address %s: a service or a next hop of network %s has it", ErrInvalid, ip, d.Network)
		case slices.Contains(d.Addresses, ip), isHeld && holder != d.Address:
			return fmt.Errorf("%w shared address %s: device %s has it for itself; remove it there", ErrInvalid, ip, cmp.Or(holder, d.Address))
		}
	}
	for _, ip := range d.Addresses {
		others := slices.DeleteFunc(w.s.Sharers(d.Network, ip), func(a vl1.Address) bool { return a == d.Address })
		if len(others) > 0 {
			return fmt.Errorf("%w address %s: it is a shared address of device %s", ErrInvalid, ip, others[0])
		}
	}
	return nil
}

package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
)

// FileAddresses holds the [Addresses] of a member.
const FileAddresses = "addresses.json"

// Addresses records where the addresses in a member's endpoints came from. The interfaces alone cannot show whether the machine has lost
// an address, or is behind a NAT and never had it.
type Addresses struct {
	Local   []netip.Addr `json:"local,omitempty"`   // endpoint addresses that were on an interface
	Guessed []netip.Addr `json:"guessed,omitempty"` // those that no operator chose; only they are replaced
	// Endpoints replaces the endpoints of the join, after a guessed address was replaced.
	Endpoints []netip.AddrPort `json:"endpoints,omitempty"`
	Named     NamedAddress     `json:"named,omitzero"`
}

// NamedAddress is the address in the endpoints that follows a DNS name.
type NamedAddress struct {
	Name    string     `json:"name"`
	Address netip.Addr `json:"address"`
	// First is the address before the first move, which the configuration may still have.
	First netip.Addr `json:"first,omitzero"`
	// Unproven are later addresses of the name, the newest last. They are endpoints beside Address, because the record may be wrong.
	Unproven []netip.Addr `json:"unproven,omitempty"`
}

// maxUnproven leaves room in the planet for the other endpoints.
const maxUnproven = 3

// Confirm records that a name leads to an address of the endpoints. It reports whether the record has changed.
func (n *NamedAddress) Confirm(name string, ip netip.Addr) (changed bool) {
	changed = name != n.Name || ip != n.Address
	if ip != n.Address { // the operator has set it
		n.First = netip.Addr{}
	}
	n.Name, n.Address = name, ip
	return changed
}

// Move records that the endpoints have followed the name, and have no other address of it.
func (n *NamedAddress) Move(to netip.Addr) {
	n.First, n.Address, n.Unproven = cmp.Or(n.First, n.Address), to, nil
}

// Add records an unproven address. It drops the oldest one if there are too many.
func (n *NamedAddress) Add(ip netip.Addr) {
	n.Unproven = slices.Concat(n.Unproven[max(0, len(n.Unproven)+1-maxUnproven):], []netip.Addr{ip})
}

// Rewrite returns the endpoints of an earlier record as this one has them. An unproven address gets the ports of the proven one.
func (n *NamedAddress) Rewrite(endpoints []netip.AddrPort, earlier NamedAddress) []netip.AddrPort {
	isUnproven := func(e netip.AddrPort) bool { return slices.Contains(earlier.Unproven, e.Addr()) }
	all := ReplaceAddress(slices.DeleteFunc(slices.Clone(endpoints), isUnproven), earlier.Address, n.Address)
	proven := slices.Clone(all)
	for _, ip := range n.Unproven {
		for _, e := range proven {
			if e.Addr() == n.Address {
				all = append(all, netip.AddrPortFrom(ip, e.Port()))
			}
		}
	}
	return all
}

// Configure returns the endpoints of the configuration, with the address that the name had last.
func (n *NamedAddress) Configure(endpoints []netip.AddrPort) []netip.AddrPort {
	if !slices.Contains(addrsOf(endpoints), n.First) { // the operator has set another address since
		n.First = netip.Addr{}
	}
	endpoints = ReplaceAddress(endpoints, n.First, n.Address)
	has := func(ip netip.Addr) bool { return slices.Contains(addrsOf(endpoints), ip) }
	if !has(n.Address) || slices.ContainsFunc(n.Unproven, has) { // the operator has decided
		n.Unproven = nil
	}
	return n.Rewrite(endpoints, *n)
}

// ReplaceAddress returns endpoints with another address in the place of one. Ports and order stay, and no endpoint appears twice.
func ReplaceAddress(endpoints []netip.AddrPort, old, next netip.Addr) (all []netip.AddrPort) {
	for _, e := range endpoints {
		if e.Addr() == old {
			e = netip.AddrPortFrom(next, e.Port())
		}
		if !slices.Contains(all, e) {
			all = append(all, e)
		}
	}
	return all
}

// ReadAddresses returns the record, which is empty if there is no file.
func (d *Dir) ReadAddresses() (Addresses, error) {
	path := filepath.Join(d.Path, FileAddresses)
	b, err := safefs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Addresses{}, nil
	} else if err != nil {
		return Addresses{}, Explain(path, err)
	}
	var a Addresses
	if err := input.JSON(b, &a); err != nil {
		return Addresses{}, broken(path, fmt.Errorf("damaged: %w", err), "remove it")
	}
	return a, nil
}

// SaveAddresses writes the record. Any goroutine may call it.
func (d *Dir) SaveAddresses(a Addresses) error {
	return writeJSON(put, d.Path, FileAddresses, a, 0o644)
}

// RecordEndpoints starts the record of a new directory. guessed is set if the endpoints come from [GuessEndpoints].
func (d *Dir) RecordEndpoints(endpoints []netip.AddrPort, guessed bool) error {
	machine, err := ReadInterfaces()
	if err != nil {
		return err
	}
	var a Addresses
	if !a.Observe(endpoints, machine) {
		return nil
	}
	if guessed {
		a.Guessed = a.Local
	}
	return d.SaveAddresses(a)
}

// Observe records which endpoints are on an interface now. It reports whether the record has changed.
func (a *Addresses) Observe(endpoints []netip.AddrPort, machine Interfaces) (changed bool) {
	for _, addr := range addrsOf(endpoints) {
		if slices.Contains(machine.All, addr) && !addr.IsLoopback() && !slices.Contains(a.Local, addr) {
			a.Local, changed = append(a.Local, addr), true
		}
	}
	return changed
}

// Lost returns the addresses of endpoints that the machine once had, and does not have now.
func (a *Addresses) Lost(endpoints []netip.AddrPort, machine Interfaces) []netip.Addr {
	return slices.DeleteFunc(addrsOf(endpoints), func(addr netip.Addr) bool {
		return !slices.Contains(a.Local, addr) || slices.Contains(machine.All, addr)
	})
}

// Follow returns the endpoints with each guessed address that the machine has lost, or is about to lose, replaced by its successor.
// Ports and order stay. An address without a successor stays, too: it may be late at boot, or come back after an outage.
func (a *Addresses) Follow(endpoints []netip.AddrPort, machine Interfaces) []netip.AddrPort {
	next := slices.Clone(endpoints)
	for _, old := range addrsOf(endpoints) {
		if !slices.Contains(a.Guessed, old) || slices.Contains(machine.Lasting, old) {
			continue
		}
		successor, ok := machine.Successor(old, next)
		if !ok {
			continue
		}
		next = ReplaceAddress(next, old, successor)
		if !slices.Contains(a.Guessed, successor) {
			a.Guessed = append(a.Guessed, successor)
		}
	}
	return next
}

// Forget drops the addresses that are not in use, so that the record of a machine with a new address every day stays small.
func (a *Addresses) Forget(inUse []netip.AddrPort) {
	used := addrsOf(inUse)
	unused := func(addr netip.Addr) bool { return !slices.Contains(used, addr) }
	a.Local, a.Guessed = slices.DeleteFunc(a.Local, unused), slices.DeleteFunc(a.Guessed, unused)
}

// Successor returns the best address of the machine that can replace another one, and is not in the endpoints yet. Only a public address
// can replace a public one.
func (m *Interfaces) Successor(old netip.Addr, endpoints []netip.AddrPort) (netip.Addr, bool) {
	used := addrsOf(endpoints)
	for _, a := range preferred(m.Lasting, old.Is4()) {
		if !slices.Contains(used, a) && (IsPublic(a) || !IsPublic(old)) {
			return a, true
		}
	}
	return netip.Addr{}, false
}

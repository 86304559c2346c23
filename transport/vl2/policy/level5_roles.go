package policy

import (
	"iter"
	"net/netip"
	"slices"
)

// Role is where a sentence names somebody.
type Role uint8

// The roles. Somebody can have both.
const (
	Sends Role = 1 << iota
	Receives
)

// Roles returns the role of a device in each sentence.
func (c *Compiled) Roles(d *Device) []Role {
	name := Fold(d.Name)
	return c.roles(func(w *Word) bool { return w.means(d, name) })
}

// RolesAt returns the roles of the machine with an IP address: a service if d is the root, or else one behind a gateway.
func (c *Compiled) RolesAt(d *Device, ip netip.Addr) []Role {
	gateway := c.Network.Behind(ip)
	return c.roles(func(w *Word) bool {
		if d.Root {
			return w.Means(d) || slices.Contains(w.ips, ip)
		}
		return w.Carries(gateway) && c.Network.Has(w, ip)
	})
}

func (c *Compiled) roles(means func(*Word) bool) []Role {
	roles := make([]Role, len(c.Sentences))
	for i := range c.Sentences {
		add := func(words []Word, role Role) {
			for j := range words {
				if means(&words[j]) {
					roles[i] |= role
				}
			}
		}
		add(c.Sentences[i].Senders, Sends)
		add(c.Sentences[i].Receivers, Receives)
	}
	return roles
}

// Words yields the words of all sentences, with the numbers of their lines.
func (c *Compiled) Words() iter.Seq2[int, *Word] {
	return func(yield func(int, *Word) bool) {
		for i := range c.Sentences {
			s := &c.Sentences[i]
			words := slices.Concat(s.Senders, s.Receivers)
			for j := range words {
				if !yield(s.Line, &words[j]) {
					return
				}
			}
		}
	}
}

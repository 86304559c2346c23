//go:build amd64 || arm64

package express

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

const (
	attachAgain = 10 * time.Second
	native      = "native"
	generic     = "generic"
)

// attachments tracks the interfaces that have the program or rejected it. [Lane.Run] owns it.
type attachments struct {
	o       Options
	xdp     *ebpf.Program
	byIndex map[uint32]*attachment

	mu        sync.Mutex // guards published
	published []Interface
}

type attachment struct {
	Interface
	notNative string    // why it has only generic mode
	link      link.Link // nil: not attached
	busy      bool      // the interface has another program
}

func newAttachments(xdp *ebpf.Program, o Options) *attachments {
	return &attachments{o: o, xdp: xdp, byIndex: map[uint32]*attachment{}}
}

// update handles renamed and removed interfaces, and attaches the program to the interfaces of the default routes. It does not wait for the
// first conversation, because some drivers restart the card when a program is attached.
func (s *attachments) update(n *network) {
	for index, a := range s.byIndex {
		if c := n.card(index); c != nil {
			a.Name = c.name
		} else {
			a.close()
			delete(s.byIndex, index)
		}
	}
	for _, at := range s.o.Listen {
		far := netip.MustParseAddr("2001:db8::1") // only its route is read
		if at.Addr().Is4() {
			far = netip.MustParseAddr("192.0.2.1")
		}
		if h := n.hop(at.Addr(), far); h != nil {
			s.attach(h.card)
		}
	}
	s.publish()
}

// attach attaches the program to an interface, unless that was tried before. It returns the mode, or "" if attaching failed.
func (s *attachments) attach(c *card) string {
	if s.byIndex[c.index] == nil {
		s.byIndex[c.index] = s.try(c)
		s.publish()
	}
	return s.byIndex[c.index].Mode
}

func (s *attachments) try(c *card) *attachment {
	a := &attachment{Name: c.name}
	modes := []string{native, generic}
	switch {
	case c.kind != "" && c.kind != "veth":
		a.Reason = fmt.Sprintf("it is a %s interface, not a network card", c.kind)
		return a
	case c.mac == MAC{}:
		a.Reason = "it is not an Ethernet interface"
		return a
	case s.o.Native:
		modes = []string{native}
	case c.kind == "veth": // in native mode, the peer interface drops packets unless it has NAPI, which cannot be detected here
		modes = []string{generic}
	}
	flags := map[string]link.XDPAttachFlags{native: link.XDPDriverMode, generic: link.XDPGenericMode}
	for _, mode := range modes {
		l, err := link.AttachXDP(link.XDPOptions{Program: s.xdp, Interface: int(c.index), Flags: flags[mode]})
		if err == nil {
			a.link, a.Mode, a.notNative, a.Reason = l, mode, a.Reason, ""
			break
		}
		if errors.Is(err, unix.EBUSY) || errors.Is(err, unix.EEXIST) {
			a.Reason, a.busy = "it has another XDP program", true
			break
		}
		a.Reason = fmt.Sprintf("its driver refuses %s mode: %v", mode, err)
	}
	return a
}

// retry tries again on interfaces that had another program, such as that of the previous rootd. It reports whether any attempt succeeded.
func (s *attachments) retry(n *network) (works bool) {
	for index, a := range s.byIndex {
		if c := n.card(index); c != nil && a.busy {
			*a = *s.try(c)
			works = works || a.link != nil
		}
	}
	s.publish()
	return works
}

func (s *attachments) detach() {
	for _, a := range s.byIndex {
		a.close()
	}
}

func (a *attachment) close() {
	if a.link != nil {
		_ = a.link.Close()
	}
}

// publish updates what Interfaces returns, and logs what is new.
func (s *attachments) publish() {
	var all []Interface
	for _, a := range s.byIndex {
		all = append(all, a.Interface)
		switch {
		case slices.Contains(s.Interfaces(), a.Interface):
		case a.Mode == "":
			s.o.Logger.Warn("relay.express does not work on an interface", "component", a.Name, "reason", a.Reason)
		case a.notNative != "":
			s.o.Logger.Info("relay.express works on an interface", "component", a.Name, "type", a.Mode, "reason", a.notNative)
		default:
			s.o.Logger.Info("relay.express works on an interface", "component", a.Name, "type", a.Mode)
		}
	}
	slices.SortFunc(all, func(a, b Interface) int { return strings.Compare(a.Name, b.Name) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.published = all
}

// Interfaces returns the interfaces that have the program, or refused it.
func (s *attachments) Interfaces() []Interface {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.published
}

package packetpath

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/packetpath/internal/repair"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// The identities of a zerotier-one whose place this root has taken are used before they are validated, so that its clients need not wait.
// They enter the log only after validation, so a damaged file cannot take an address from its owner.

const validateTick = 200 * time.Millisecond

// DecodeKnownPeer reads the record at the start of b, and returns its length. zerotier-one has a file with such a record for each peer, in its
// directory peers.d:
//
//	version 2, 1 byte | identity 71 | protocol 2 | major 2 | minor 2 | revision 2 | number of endpoints 2 | endpoints, 1 to 19 each
func DecodeKnownPeer(b []byte) (p KnownPeer, n int, err error) {
	const head = 1 + vl1.IdentityLen + 5*2
	if len(b) < head {
		return p, 0, vl1.ErrShort
	}
	if b[0] != 2 {
		return p, 0, fmt.Errorf("unknown version %d", b[0])
	}
	if p.Identity, _, err = vl1.DecodeIdentity(b[1:]); err != nil {
		return p, 0, err
	}
	numbers := b[1+vl1.IdentityLen : head]
	p.Protocol, p.Major, p.Minor = numbers[1], numbers[3], numbers[5]
	p.Revision = binary.BigEndian.Uint16(numbers[6:])
	n = head
	for range binary.BigEndian.Uint16(numbers[8:]) {
		ep, size, err := vl1.DecodeEndpoint(b[n:])
		if err != nil {
			return p, 0, err
		}
		if n += size; ep.IsValid() {
			p.Endpoints = append(p.Endpoints, ep)
		}
	}
	return p, n, nil
}

// DecodeKnownPeers reads consecutive records.
func DecodeKnownPeers(b []byte) (all []KnownPeer, err error) {
	for len(b) > 0 {
		p, n, err := DecodeKnownPeer(b)
		if err != nil {
			return nil, fmt.Errorf("peer %d: %w", len(all)+1, err)
		}
		all, b = append(all, p), b[n:]
	}
	return all, nil
}

// Reconnect contacts the peers that this member served before it started, and returns how many answered. It returns when those peers are
// served and in the log, or with an error when ctx ends. Call it once, when the log shows this member as up.
func (r *Root) Reconnect(ctx context.Context, known []KnownPeer) (answered int, err error) {
	var validating sync.WaitGroup
	defer validating.Wait()
	if len(known) > 0 {
		w := r.newWorker(0)
		validating.Go(func() {
			lowerPriority(niceForStrangers)
			w.validateKnown(ctx, known)
		})
	}
	return r.newWorker(0).repairs.Reconnect(ctx, known)
}

// validateKnown validates the identities of the known peers that have returned, and adds them to the log. It ends when all peers that are
// online must have returned.
func (w *worker) validateKnown(ctx context.Context, known []KnownPeer) {
	w.hasher = vl1.NewHasher()
	missing := make([]vl1.Address, len(known))
	for i := range known {
		missing[i] = known[i].Identity.Address
	}
	w.begin()
	for until := w.Now + repair.KnownPeersReturnIn; len(missing) > 0 && w.Now < until && wait.For(ctx, validateTick); w.begin() {
		missing = slices.DeleteFunc(missing, func(a vl1.Address) bool {
			s := w.Sessions.Get(a)
			if s == nil || ctx.Err() != nil {
				return false
			}
			if s.Marks.Has(session.MarkAssumed) {
				w.validateAssumed(s)
			}
			return true
		})
	}
}

// validateAssumed validates the identity of one session, and reports the peer to the log.
func (w *worker) validateAssumed(s *session.Session) {
	if !w.validate(&s.ID) {
		w.Sessions.Remove(s) // the owner of the address will send a HELLO
		return
	}
	s.Marks.Set(session.MarkAssumed, false)
	w.Inc(NewcomersAccepted)
	w.handoffs.PlaceAll(s)
	w.end()
}

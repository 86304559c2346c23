package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/pki"
)

// ErrEpochOld is returned for a [NewEpoch] that is not newer than the present one.
var ErrEpochOld = errors.New("the epoch is not newer than the cluster's")

// Epoch identifies a generation of the cluster. It is zero until the cluster is restored for the first time.
type Epoch = pki.Epoch

// NewEpoch starts a new epoch of a cluster that is restored on new machines or from its last member. It is never proposed to a
// running cluster: the restore applies it to the state before the first start.
//
// Afterwards the cluster has one member. All others are removed and their keys revoked, so their attachments are stale. Tokens are
// deleted. Peers, settings and planet stay. If ID and key are those of a former member, it is the same member.
type NewEpoch struct {
	Epoch     Epoch          // newer than the present one
	ID        table.MemberID // of the member; not 0
	Name      string         // this field and the following ones are as in [MemberJoin]
	Address   string
	Endpoints []netip.AddrPort
	KeyHash   KeyHash
	Version   string
	Feature   uint16
}

func (*NewEpoch) Kind() Kind { return KindNewEpoch }

func (c *NewEpoch) apply(f *FSM) error {
	st := &f.st
	m := Member{ID: c.ID, Status: StatusJoining, Joined: st.Time}
	held, again := st.Member(c.ID)
	switch {
	case c.Epoch.Compare(st.Cluster.Epoch) <= 0 || c.Epoch.Number <= st.Cluster.Epoch.Number:
		return fmt.Errorf("%w: %v, after %v", ErrEpochOld, c.Epoch, st.Cluster.Epoch)
	case st.IsRemoved(c.ID) || st.IsRevoked(c.KeyHash):
		return ErrMemberRemoved
	case again && held.KeyHash != c.KeyHash && held.KeyHash != KeyHash{}: // a root without a cluster port logs no key
		return fmt.Errorf("%w: %d", ErrMemberID, c.ID)
	case again:
		m = *held
		if m.Status != StatusJoining {
			m.Status, m.Epoch = StatusDown, nextEpoch(m.Epoch)
		}
		m.Health, m.LastReport = nil, 0
	}
	if other, ok := st.MemberByKeyHash(c.KeyHash); ok && other.ID != c.ID {
		return fmt.Errorf("%w: %s", ErrMemberKey, other.Name)
	}
	v4, _ := st.PublishedEndpoint(&m, false)
	v6, _ := st.PublishedEndpoint(&m, true)
	m.Name, m.Address, m.Endpoints, m.KeyHash, m.Version, m.Feature = c.Name, c.Address, c.Endpoints, c.KeyHash, c.Version, c.Feature
	st.updatePlanets(&m, v4, v6)
	st.Removed = slices.Clone(st.Removed)
	for i := range st.Members {
		o := &st.Members[i]
		if at, _ := removedIndex(st.Removed, o.ID); o.ID != c.ID {
			st.Removed = slices.Insert(st.Removed, at, Removed{ID: o.ID, Name: o.Name, KeyHash: o.KeyHash, At: st.Time})
		}
	}
	st.Members, st.Tokens, st.Operators, st.HealthTime = []Member{m}, nil, nil, 0
	st.Operation.Over = st.Operation.ID != OperationID{} // the operation's tool does not know the new members
	st.RTTs = st.RTTs.only(st.Members)
	st.Cluster.Epoch, st.Cluster.Restored = c.Epoch, st.Time
	return nil
}

func (c *NewEpoch) payload(w *wire) {
	w.generation(&c.Epoch)
	w.need(c.Epoch.Number != 0 && c.Epoch.ID != [8]byte{}, "epoch 0 is the first")
	w.member(&c.ID)
	w.keyHash(&c.KeyHash)
	num(w, 2, &c.Feature)
	w.text(&c.Name, 1)
	w.hostPort(&c.Address)
	w.text(&c.Version, 0)
	w.endpoints(&c.Endpoints)
}

func (w *wire) generation(e *Epoch) {
	num(w, 4, &e.Number)
	w.bytes(e.ID[:])
}

// Contents returns a hash of everything that a restore preserves, independent of the machines: peers, root, ID and name of the
// cluster, settings, the identity of the planet, and virtual networks. It is SHA-256 over
//
//	16  "rootd contents 2"
//	16  sum over all peers, then 8: number of peers
//	..  cluster ID (16), address (5) and key (64) of the root, text: name
//	72  ID of the planet (8) and the key that signs it (64); zero: none
//	2   number of settings that were set, then for each: text: key, text: value
//	16  if there are virtual networks: [network.Set.AppendContents]
//	17  if access is configured: mode (1), sum over the rules (16)
func (s *State) Contents() Hash {
	b := s.sum.append([]byte("rootd contents 2"))
	b = binary.BigEndian.AppendUint64(b, uint64(s.Peers))
	b = append(b, s.Cluster.ID[:]...)
	b = append(s.Cluster.Root.Address.Append(b), s.Cluster.Root.Key[:]...)
	b = append(append(b, byte(len(s.Cluster.Name))), s.Cluster.Name...)
	if s.Planet != nil {
		b = binary.BigEndian.AppendUint64(b, s.Planet.World.ID)
		b = append(b, s.Planet.World.UpdateKey[:]...)
	} else {
		b = append(b, make([]byte, 72)...)
	}
	w := wire{b: b, put: true}
	s.Settings.wire(&w)
	if n, _ := s.Networks.Len(); n > 0 {
		w.b = s.Networks.AppendContents(w.b)
	}
	if !s.Access.Empty() {
		w.b = s.Access.sum.append(append(w.b, byte(s.Access.Mode)))
	}
	return sha256.Sum256(w.b)
}

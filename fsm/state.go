package fsm

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// State is the result of the log up to one index. A *State and everything it points to is immutable. The exception is the peer table
// behind [State.Peer], which is live: it may already have changes of later entries.
type State struct {
	Index      uint64 // last applied entry
	Time       int64  // ms since 1970: log time, the date of the last entry. Only [SetClock] moves it back
	Offsets    Offsets
	Cluster    ClusterInfo
	Members    []Member   // ascending by ID
	Removed    []Removed  // former members, ascending by ID
	Tokens     []Token    // ascending by ID
	Operators  []Operator // the remote users of the admin API, ascending by key
	HealthTime int64      // the time of the last [Health] entry in ms since 1970
	Backups    Backups
	Planet     *Planet // nil until one is published
	Settings   Settings
	History    []SettingChange // last changes of settings, oldest first
	// Operation is the latest operation. OperationSteps is the history of all, oldest first.
	Operation      Operation
	OperationSteps []OperationStep
	OperationPlan  string // of the latest operation: see [Operate]
	RTTs           RTTs
	Networks       *network.Set // virtual networks; may be nil or empty
	Audit          AuditLog     // who changed what
	Access         Access       // who may use the root
	Records        *record.Set  // invitations, sign-in, tokens, webhooks and more; may be nil
	Documents      []Document   // of feature level 4, ascending by name
	Peers          int          // known peers
	Counters       Counters
	Voters         Configuration
	// Halted is why this member stopped applying the log, or "". It then serves from its last state and takes no snapshots. It needs
	// a newer binary or more memory, and a restart.
	Halted string

	peers    *table.Table
	sum      sum // hash sum over the peers at Index
	requests requests
}

// ClusterInfo is set by [Bootstrap] and by the last [NewEpoch]. The zero value means not bootstrapped.
type ClusterInfo struct {
	ID      [16]byte
	Name    string
	Root    vl1.Identity
	Created int64 // ms since 1970

	Epoch    Epoch // zero: the first epoch
	Restored int64 // ms since 1970: start of the epoch; 0: the first
}

func (c *ClusterInfo) Bootstrapped() bool { return c.Created != 0 }

// Planet is the signed planet of the cluster.
type Planet struct {
	World       *vl1.World
	Raw         []byte            // the signed bytes
	Fingerprint [sha256.Size]byte // the SHA-256 of Raw
}

func (p *Planet) FingerprintString() string { return hex.EncodeToString(p.Fingerprint[:]) }

// Configuration is the Raft membership at an index of the log.
type Configuration struct {
	Index   uint64
	Servers []Server // in the order of the log entry
}

// ConfigurationOf returns Raft's configuration in the form of the state.
func ConfigurationOf(index uint64, c raft.Configuration) Configuration {
	servers := make([]Server, len(c.Servers))
	for i, s := range c.Servers {
		servers[i] = Server{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter}
	}
	return Configuration{Index: index, Servers: servers}
}

// OnlyVoter reports whether a server is the only one that votes.
func (c *Configuration) OnlyVoter(id string) bool {
	voters := slices.DeleteFunc(slices.Clone(c.Servers), func(s Server) bool { return !s.Voter })
	return len(voters) == 1 && voters[0].ID == id
}

// Server is one server in a [Configuration].
type Server struct {
	ID, Address string
	Voter       bool
}

// Counters count the effects of entries since the cluster began. They are part of the state, so all members have the same values.
type Counters struct {
	Changes    uint64 // changes of peers applied
	Created    uint64 // peers that became known
	Expired    uint64 // peers removed after expiry
	Spared     uint64 // peers named in an expiry but seen meanwhile
	Collisions uint64 // changes ignored because another identity has the address
	Unknown    uint64 // changes ignored because the peer is unknown and the change has no identity
	Stale      uint64 // attachments ignored because the epoch is not current
	Full       uint64 // new peers refused by max_peers
	Refused    uint64 // refused entries

	Handoffs          uint64 // accepted handoffs
	HandoffsRefused   uint64 // handoff steps that no longer fitted the state of the peer
	HandoffsDone      uint64 // peers that arrived at their target
	HandoffsFailed    uint64 // handoffs that were undone
	HandoffsCancelled uint64 // handoffs cancelled before anything was sent
	HandoffsVoid      uint64 // unfinished handoffs, or peers that moved elsewhere
	HandoffLevels     uint64 // paths raised to the priority of the other family's
}

// Seconds returns the log time in seconds since [table.Epoch].
func (s *State) Seconds() uint32 { return secondsSinceEpoch(s.Time) }

// RestoredSeconds returns when the cluster was restored, in the same unit.
func (s *State) RestoredSeconds() uint32 { return secondsSinceEpoch(s.Cluster.Restored) }

// secondsSinceEpoch converts ms since 1970 to seconds since table.Epoch.
func secondsSinceEpoch(ms int64) uint32 { return uint32(max(0, ms/1000-epochUnix)) }

// Peer fills r with the record of a peer. It does not wait or allocate. Any goroutine.
func (s *State) Peer(a vl1.Address, r *table.Record) bool { return s.peers.Lookup(a, r) }

// PeerSteered is Peer without the key, enough for steering.
func (s *State) PeerSteered(a vl1.Address, w *table.Words) bool { return s.peers.LookupSteered(a, w) }

// PeerKeyless is Peer, but leaves the key in r unchanged.
func (s *State) PeerKeyless(a vl1.Address, r *table.Record) bool {
	var w table.Words
	known := s.PeerSteered(a, &w)
	if known {
		r.Address = a
		w.Record(r)
	}
	return known
}

// Table returns the live peer table for reading.
func (s *State) Table() *table.Table { return s.peers }

// Attached returns the member to which r is attached in a family. It returns false if there is none, or if the attachment is from an
// older epoch.
func (s *State) Attached(r *table.Record, v6 bool) (table.MemberID, bool) {
	ep, id, epoch := r.V4, r.V4Member, r.V4Epoch
	if v6 {
		ep, id, epoch = r.V6, r.V6Member, r.V6Epoch
	}
	if !ep.IsValid() {
		return 0, false
	}
	return id, s.current(id, epoch)
}

// AttachedIn is Attached for a record in words.
func (s *State) AttachedIn(w *table.Words, v6 bool) (table.MemberID, bool) {
	if !w.Located(v6) {
		return 0, false
	}
	id, epoch := w.Attached(v6)
	return id, s.current(id, epoch)
}

func (s *State) current(id table.MemberID, epoch uint16) bool {
	m, ok := s.Member(id)
	return ok && m.Epoch == epoch
}

// View is what the packet path reads: the result of applying the log. Any goroutine may call its methods. They do not lock or
// allocate.
//
// The goroutine that applies the log replaces the state once per batch of entries. Load the state once per batch of packets, so that
// all of them see the same members.
type View struct {
	state      atomic.Pointer[State]
	clock      Clock
	published  wait.Signal
	lastChange atomic.Uint64
}

// State returns the current state. It is never nil.
func (v *View) State() *State { return v.state.Load() }

// Peer fills r with the record of a peer.
func (v *View) Peer(a vl1.Address, r *table.Record) bool { return v.state.Load().peers.Lookup(a, r) }

// PeerHot is Peer without key and handoff. It reads one cache line instead of two.
func (v *View) PeerHot(a vl1.Address, w *table.Words) bool {
	return v.state.Load().peers.LookupHot(a, w)
}

package fsm

import (
	"net/netip"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/transport/vl1"
)

// Observation is what the packet path hands to the proposer: member M received an authenticated packet from peer P at
// endpoint E. The log stores the smaller [Change].
type Observation struct {
	Identity vl1.Identity
	// Endpoint is where the peer was seen. If it is invalid, only the identity is known and nothing is attached.
	Endpoint netip.AddrPort
	// Protocol, Major, Minor and Revision are the software version of the peer's HELLO. Protocol 0: unknown.
	Protocol, Major, Minor uint8
	Revision               uint16
	// Planet is the timestamp in ms of the planet that the peer has. 0: unknown.
	Planet uint64
	// Member saw the peer in this Epoch.
	Member table.MemberID
	Epoch  uint16
	// Validated is true if the identity passed the memory-hard check. Without it, an unknown peer is not added.
	Validated bool
}

// Change is one peer's part of a [Changes] entry. Zero fields leave the record unchanged.
type Change struct {
	Address vl1.Address
	// Key adds an unknown peer if HasKey is true; the proposing member has validated it. Otherwise only the first two bytes are
	// used, and they must match the known peer.
	Key    vl1.PublicKey
	HasKey bool
	// V4 and V6 attach the peer to Member at these endpoints.
	V4, V6 netip.AddrPort
	// Protocol, Major, Minor and Revision replace the software version, unless Protocol is 0.
	Protocol, Major, Minor uint8
	Revision               uint16
	Planet                 uint64 // replaces the timestamp (ms, 48 bits) of the peer's planet, unless it is 0
	// Position replaces the location of the peer if HasPosition is true. Radius is the class of its error ([geo.RadiusClass]). The
	// zero Unit removes the location.
	Position    geo.Unit
	Radius      uint8
	HasPosition bool
	// Member proposes the change in this Epoch.
	Member table.MemberID
	Epoch  uint16
}

// Kind is the type of a log entry, its second byte. The numbers are part of the log format.
type Kind uint8

// The kinds of entries. A new kind gets the next number. Numbers are never reused.
const (
	KindBootstrap    Kind = 1
	KindMemberUp     Kind = 2
	KindChanges      Kind = 3
	KindKeepAlive    Kind = 4
	KindExpire       Kind = 5
	KindPlanet       Kind = 6
	KindSetting      Kind = 7
	KindMemberUp2    Kind = 8 // a [MemberUp] with a cluster address, a key, a feature level or a location
	KindTokenCreate  Kind = 9
	KindTokenRevoke  Kind = 10
	KindMemberJoin   Kind = 11
	KindMemberRemove Kind = 12
	KindHealth       Kind = 13
	KindMemberDown   Kind = 14

	KindHandoffs   Kind = 15
	KindRoundTrips Kind = 16
	KindMemberSet  Kind = 17
	KindNewEpoch   Kind = 18
	KindOperate    Kind = 19
	KindBackup     Kind = 20
	KindOperator   Kind = 21
	KindRestore    Kind = 22
	KindSettings   Kind = 23

	// The following kinds need feature level 3. Package network implements those for virtual networks.

	KindNetwork    Kind = 24
	KindDevices    Kind = 25
	KindAsked      Kind = 26
	KindController Kind = 27

	KindRestoreNetworks Kind = 28
	KindAudit           Kind = 29
	KindAccess          Kind = 30

	// The following kinds need feature level 4.

	KindRequest     Kind = 31
	KindRequestPart Kind = 32
	KindBatch       Kind = 33
	KindAnswer      Kind = 34

	KindSetClock             Kind = 35
	KindRaiseCertificateTime Kind = 36

	KindOperatePlan  Kind = 37 // an [Operate] with a plan
	KindMemberResume Kind = 38

	KindDocument    Kind = 39
	KindTokenTerms  Kind = 40 // a [TokenCreate] with terms
	KindClusterJoin Kind = 41

	// The following kinds need feature level 5.

	KindRecords        Kind = 42
	KindRestoreRecords Kind = 43
)

// kinds has, for each kind, the name for logs and metrics and a constructor. Commands that are not pointers have no constructor: the
// decoder makes them itself.
var kinds = [...]struct {
	name string
	make func() Command
}{
	KindBootstrap:    {"bootstrap", func() Command { return new(Bootstrap) }},
	KindMemberUp:     {"member_up", func() Command { return new(MemberUp) }},
	KindChanges:      {name: "changes"},
	KindKeepAlive:    {"keep_alive", func() Command { return new(KeepAlive) }},
	KindExpire:       {"expire", func() Command { return new(Expire) }},
	KindPlanet:       {"planet", func() Command { return new(PublishPlanet) }},
	KindSetting:      {"setting", func() Command { return new(Set) }},
	KindMemberUp2:    {"member_up", func() Command { return new(MemberUp) }},
	KindTokenCreate:  {"token_create", func() Command { return new(TokenCreate) }},
	KindTokenRevoke:  {"token_revoke", func() Command { return new(TokenRevoke) }},
	KindMemberJoin:   {"member_join", func() Command { return new(MemberJoin) }},
	KindMemberRemove: {"member_remove", func() Command { return new(MemberRemove) }},
	KindHealth:       {"health", func() Command { return new(Health) }},
	KindMemberDown:   {"member_down", func() Command { return new(MemberDown) }},
	KindHandoffs:     {name: "handoffs"},
	KindRoundTrips:   {"round_trips", func() Command { return new(RoundTrips) }},
	KindMemberSet:    {"member_set", func() Command { return new(MemberSet) }},
	KindNewEpoch:     {"new_epoch", func() Command { return new(NewEpoch) }},
	KindOperate:      {"operate", func() Command { return new(Operate) }},
	KindBackup:       {"backup", func() Command { return new(Backup) }},
	KindOperator:     {"operator", func() Command { return new(SetOperator) }},
	KindRestore:      {"restore", func() Command { return new(Restore) }},
	KindSettings:     {"settings", func() Command { return new(SetMany) }},
	KindNetwork:      {"network", func() Command { return new(Network) }},
	KindDevices:      {name: "devices"},
	KindAsked:        {name: "asked"},
	KindController:   {"controller", func() Command { return new(Controller) }},

	KindRestoreNetworks: {"restore_networks", func() Command { return new(RestoreNetworks) }},
	KindAudit:           {"audit", func() Command { return new(Audit) }},
	KindAccess:          {"access", func() Command { return new(SetAccess) }},

	KindRequest:     {"request", func() Command { return new(Request) }},
	KindRequestPart: {"request_part", func() Command { return new(RequestPart) }},
	KindBatch:       {"batch", func() Command { return new(Batch) }},
	KindAnswer:      {"answer", func() Command { return new(Answer) }},

	KindSetClock:             {"set_clock", func() Command { return new(SetClock) }},
	KindRaiseCertificateTime: {"raise_certificate_time", func() Command { return new(RaiseCertificateTime) }},

	KindOperatePlan:  {"operate", func() Command { return new(Operate) }},
	KindMemberResume: {"member_resume", func() Command { return new(MemberResume) }},

	KindDocument:    {"document", func() Command { return new(SetDocument) }},
	KindTokenTerms:  {"token_create", func() Command { return new(TokenCreate) }},
	KindClusterJoin: {"cluster_join", func() Command { return new(ClusterJoin) }},

	KindRecords:        {"records", func() Command { return new(SetRecords) }},
	KindRestoreRecords: {"restore_records", func() Command { return new(RestoreRecords) }},
}

// String returns the name of the kind for logs and metrics.
func (k Kind) String() string {
	if int(k) >= len(kinds) || k == 0 {
		return "unknown"
	}
	return kinds[k].name
}

// Command is the meaning of one log entry.
type Command interface {
	// Kind returns the number of the command's type in the log.
	Kind() Kind
	payload(w *wire)
	// apply changes f.st. If it returns an error, the entry is refused and must have changed nothing.
	apply(f *FSM) error
}

// Bootstrap is the first command of every log. A second one is refused with [ErrBootstrapped].
type Bootstrap struct {
	ID      [16]byte     // random; distinguishes clusters with the same name
	Name    string       // 1 to 64 bytes, UTF-8
	Root    vl1.Identity // the ZeroTier identity that all members serve
	Created int64        // ms since 1970
}

// Changes has changes of peers in the order in which they happened, at most [MaxChanges].
type Changes []Change

// KeepAlive confirms that peers are still where the log has them. At most [MaxAddresses], ascending.
type KeepAlive struct{ Addresses []vl1.Address }

// Expire removes the given peers if they were last seen before Cutoff, in seconds since [table.Epoch]. At most [MaxAddresses],
// ascending.
type Expire struct {
	Cutoff    uint32
	Addresses []vl1.Address
}

// PublishPlanet replaces the signed planet. The first one is accepted as it is. A later one needs the same world ID, a newer
// timestamp, and a signature by the update key of the present one.
type PublishPlanet struct{ World []byte }

// Set changes one setting of the cluster. Keys and values are checked against [SettingKeys].
type Set struct{ Key, Value string }

func (*Bootstrap) Kind() Kind     { return KindBootstrap }
func (Changes) Kind() Kind        { return KindChanges }
func (*KeepAlive) Kind() Kind     { return KindKeepAlive }
func (*Expire) Kind() Kind        { return KindExpire }
func (*PublishPlanet) Kind() Kind { return KindPlanet }
func (*Set) Kind() Kind           { return KindSetting }

package fsm

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/geo"
)

// Member is one rootd process of the cluster.
type Member struct {
	ID        table.MemberID
	Epoch     uint16 // number of its current epoch; 0: never started
	Name      string
	Address   string // host:port for other members; empty: none
	Endpoints []netip.AddrPort
	KeyHash   KeyHash // hash of its key; zero: none
	Version   string
	Feature   uint16 // highest feature level of its software
	Status    Status // joining, up or down, as set by entries. [State.StatusOf] also returns suspect
	Joined    int64  // ms since 1970: when it was admitted; 0: it began the cluster
	Up        int64  // ms since 1970: when it last started; 0: never
	Position  geo.Unit

	Drain      Drain
	DrainSince int64  // ms since 1970; 0: not draining
	Weight     uint16 // capacity in ‰ of a normal member; 0: not set, [UsualWeight] applies
	Vote       Vote   // whether it should vote
	Priority   uint8  // as leader: the voter with the highest priority should lead
	Site       string // where it is, as an operator has named it; "": the round trips tell

	// Planet4 and Planet6 are the timestamps in ms of the first planet with the member's current endpoint, by family. 0: none.
	Planet4, Planet6 uint64

	Health     *HealthReport // the last report of its current epoch, nil before the first
	LastReport int64         // the time of that report in ms since 1970; 0: never
}

// Removed is a former member. Its key stays revoked, and its ID is not reused.
type Removed struct {
	ID      table.MemberID
	Name    string
	KeyHash KeyHash
	At      int64 // ms since 1970
}

// Status is the state of a member. The numbers are part of the snapshot format.
type Status uint8

// The statuses of a member.
const (
	StatusNone    Status = 0 // not a member
	StatusJoining Status = 1 // admitted, never started
	StatusUp      Status = 2
	StatusDown    Status = 3 // no reports: its attachments are stale until it is up again
	StatusSuspect Status = 4 // up, but without a report for the time in member_suspect_after; never stored
)

// String returns the status for display.
func (s Status) String() string {
	switch s {
	case StatusJoining:
		return "joining"
	case StatusUp:
		return "up"
	case StatusDown:
		return "down"
	case StatusSuspect:
		return "suspect"
	}
	return "none"
}

// Member returns the member with the ID.
func (s *State) Member(id table.MemberID) (*Member, bool) {
	if i, ok := memberIndex(s.Members, id); ok {
		return &s.Members[i], true
	}
	return nil, false
}

// MemberByKeyHash returns the member with the node key.
func (s *State) MemberByKeyHash(h KeyHash) (*Member, bool) {
	i := slices.IndexFunc(s.Members, func(m Member) bool { return m.KeyHash == h })
	if i < 0 || h == (KeyHash{}) {
		return nil, false
	}
	return &s.Members[i], true
}

// StatusOf returns the status of a member in log time.
func (s *State) StatusOf(id table.MemberID) Status {
	m, ok := s.Member(id)
	switch {
	case !ok:
		return StatusNone
	case m.Status == StatusUp && s.Silence(m) >= s.Settings.MemberSuspectAfter:
		return StatusSuspect
	}
	return m.Status
}

// Silence returns the time without a report of a member, up to the last [Health] entry. The time does not grow while no
// leader collects reports.
func (s *State) Silence(m *Member) time.Duration {
	return time.Duration(max(0, s.HealthTime-max(m.Up, m.LastReport))) * time.Millisecond
}

// IsRemoved reports whether the ID was that of a member that was removed.
func (s *State) IsRemoved(id table.MemberID) bool {
	_, ok := removedIndex(s.Removed, id)
	return ok
}

// IsRevoked reports whether the node key was that of a member that was removed.
func (s *State) IsRevoked(h KeyHash) bool {
	return h != KeyHash{} && slices.ContainsFunc(s.Removed, func(r Removed) bool { return r.KeyHash == h })
}

// NextMemberID returns an ID that was never used: the highest one plus 1, or the lowest free one after 65,535, or 0 if there is
// none.
func (s *State) NextMemberID() table.MemberID {
	var last table.MemberID
	if n := len(s.Members); n > 0 {
		last = s.Members[n-1].ID
	}
	if n := len(s.Removed); n > 0 {
		last = max(last, s.Removed[n-1].ID)
	}
	if last < ^table.MemberID(0) {
		return last + 1
	}
	for id := table.MemberID(1); id != 0; id++ {
		if s.idFree(id) {
			return id
		}
	}
	return 0
}

func (s *State) idFree(id table.MemberID) bool {
	_, member := memberIndex(s.Members, id)
	return !member && !s.IsRemoved(id)
}

// Reachable returns which public endpoints of a member the others probed and which answered, by the latest reports, one bit each.
// The last report of a member that is down does not count.
func (s *State) Reachable(id table.MemberID) (asked, answered uint32) {
	for i := range s.Members {
		if h := s.Members[i].Health; h != nil && s.Members[i].Status != StatusDown {
			for _, p := range h.Probes {
				if p.Member == id {
					asked |= p.Asked
					answered |= p.Answered
				}
			}
		}
	}
	return asked, answered
}

// WorstRTT returns the longest round trip between two members, by the latest reports. 0: unknown.
func (s *State) WorstRTT() time.Duration {
	worst := uint32(0)
	for i := range s.Members {
		if h := s.Members[i].Health; h != nil {
			for _, p := range h.Probes {
				if _, ok := s.Member(p.Member); ok {
					worst = max(worst, p.RTT)
				}
			}
		}
	}
	return time.Duration(worst) * time.Microsecond
}

// memberIndex returns the position of id in the ascending members, or where to insert it.
func memberIndex(members []Member, id table.MemberID) (int, bool) {
	lo, hi := 0, len(members)
	for lo < hi {
		if mid := int(uint(lo+hi) >> 1); members[mid].ID < id {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo, lo < len(members) && members[lo].ID == id
}

func removedIndex(removed []Removed, id table.MemberID) (int, bool) {
	return slices.BinarySearchFunc(removed, id, func(r Removed, id table.MemberID) int { return int(r.ID) - int(id) })
}

// MemberName returns the name of a member, its number if the log no longer has it, and "" for 0.
func (s *State) MemberName(id table.MemberID) string {
	if id == 0 {
		return ""
	}
	if m, ok := s.Member(id); ok {
		return m.Name
	}
	return strconv.Itoa(int(id))
}

// ServerMember returns the member ID for a server ID in Raft's configuration; 0: none.
func ServerMember(id string) table.MemberID {
	n, _ := strconv.ParseUint(id, 10, 16)
	return table.MemberID(n)
}

// ServerName is [State.MemberName] for an ID of Raft's configuration.
func (s *State) ServerName(id string) string { return s.MemberName(ServerMember(id)) }

// MemberSet changes what operators decide about a member, and its location. An unknown member is refused with [ErrMemberUnknown].
type MemberSet struct {
	ID       table.MemberID
	SetDrain bool // whether Drain is set
	Drain    Drain
	Weight   uint16 // capacity in ‰ of a normal member; 0: unchanged

	SetVote     bool // whether Vote is set
	Vote        Vote
	SetPriority bool // whether Priority is set
	Priority    uint8

	Position geo.Unit // location; unknown: unchanged

	SetSite bool // whether Site is set
	Site    string
}

// SitesLevel is the feature level from which members have a site.
const SitesLevel = 7

// Level returns the feature level that the fields need.
func (c *MemberSet) Level() uint16 {
	if c.SetSite {
		return SitesLevel
	}
	return 1
}

// Vote is whether a member should vote. The numbers are part of the log format.
type Vote uint8

// The choices of an operator.
const (
	VoteAuto    Vote = 0 // the cluster decides
	VoteAlways  Vote = 1 // preferred over members with VoteAuto
	VoteStandby Vote = 2 // never
)

// String returns the choice for display.
func (v Vote) String() string {
	switch v {
	case VoteAlways:
		return "voter"
	case VoteStandby:
		return "standby"
	}
	return "auto"
}

// Drain is whether a member hands off its peers and accepts no new ones. The numbers are part of the log format.
type Drain uint8

// The drains.
const (
	DrainNone     Drain = 0
	DrainOperator Drain = 1 // until an operator ends it, also after restarts
	DrainStopping Drain = 2 // shutting down; ends at the next start
)

// UsualWeight is the weight of a member without a set weight.
const UsualWeight = 1000

// Draining reports whether the member accepts no new peers.
func (m *Member) Draining() bool { return m.Drain != DrainNone }

// PlanetOf returns the timestamp in ms of the first planet with the member's endpoint in a family. 0: none.
func (m *Member) PlanetOf(v6 bool) uint64 {
	if v6 {
		return m.Planet6
	}
	return m.Planet4
}

// PublishedEndpoint returns the endpoint of m in a family that is in the planet. Like clients, it compares only IP addresses.
func (s *State) PublishedEndpoint(m *Member, v6 bool) (netip.AddrPort, bool) {
	return s.publishedOn(s.Planet, m, v6, 0)
}

// PublishedPort is PublishedEndpoint for one port. Redirects may name it although the planet lists another port of the member.
func (s *State) PublishedPort(m *Member, v6 bool, port uint16) (netip.AddrPort, bool) {
	return s.publishedOn(s.Planet, m, v6, port)
}

// publishedOn returns the first endpoint of m in a planet, in a family, and with a port; 0: any port.
func (s *State) publishedOn(p *Planet, m *Member, v6 bool, port uint16) (netip.AddrPort, bool) {
	if p == nil {
		return netip.AddrPort{}, false
	}
	for i := range p.World.Roots {
		root := &p.World.Roots[i]
		if root.Identity.Address != s.Cluster.Root.Address {
			continue
		}
		for _, ep := range m.Endpoints {
			if ep.Addr().Is4() == v6 || port != 0 && port != ep.Port() {
				continue
			}
			for _, listed := range root.Endpoints {
				if listed.Addr() == ep.Addr() {
					return ep, true
				}
			}
		}
	}
	return netip.AddrPort{}, false
}

// updatePlanets updates Planet4 and Planet6 of m. before4 and before6 are its published endpoints before the change.
func (s *State) updatePlanets(m *Member, before4, before6 netip.AddrPort) {
	update := func(since *uint64, v6 bool, before netip.AddrPort) {
		if ep, ok := s.PublishedEndpoint(m, v6); !ok {
			*since = 0
		} else if ep != before || *since == 0 {
			*since = s.Planet.World.Timestamp
		}
	}
	update(&m.Planet4, false, before4)
	update(&m.Planet6, true, before6)
}

func (*MemberSet) Kind() Kind { return KindMemberSet }

func (c *MemberSet) payload(w *wire) {
	w.member(&c.ID)
	set := c.set()
	if num(w, 1, &set); !w.put {
		c.SetDrain, c.SetVote, c.SetPriority = set&setDrain != 0, set&setVote != 0, set&setPriority != 0
		c.SetSite = set&setSite != 0
	}
	if c.SetDrain {
		num(w, 1, &c.Drain)
	}
	if set&setWeight != 0 {
		num(w, 2, &c.Weight)
	}
	if c.SetVote {
		num(w, 1, &c.Vote)
	}
	if c.SetPriority {
		num(w, 1, &c.Priority)
	}
	if set&setPosition != 0 {
		w.unit(&c.Position)
	}
	if c.SetSite {
		w.text(&c.Site, 0)
	}
	w.need(c.SetSite || c.Site == "", "site without its flag")
	w.need(set != 0 && set == c.set(), "no field is set, or an unknown one")
	w.need(c.Drain <= DrainStopping && c.Vote <= VoteStandby, "unknown drain or vote")
	w.need((c.SetDrain || c.Drain == 0) && (c.SetVote || c.Vote == 0) && (c.SetPriority || c.Priority == 0), "value without its flag")
}

// The fields of a [MemberSet], one bit each.
const (
	setDrain = 1 << iota
	setWeight
	setVote
	setPriority
	setPosition
	setSite
)

func (c *MemberSet) set() (set byte) {
	for i, is := range [...]bool{c.SetDrain, c.Weight != 0, c.SetVote, c.SetPriority, c.Position.Known(), c.SetSite} {
		if is {
			set |= 1 << i
		}
	}
	return set
}

func (c *MemberSet) apply(f *FSM) error {
	held, ok := f.st.Member(c.ID)
	if !ok {
		return fmt.Errorf("%w: %d", ErrMemberUnknown, c.ID)
	}
	if err := f.st.CheckCommand(c); err != nil {
		return err
	}
	m := *held
	if c.SetSite {
		m.Site = c.Site
	}
	if c.SetDrain && c.Drain != m.Drain {
		if m.Drain, m.DrainSince = c.Drain, f.st.Time; c.Drain == DrainNone {
			m.DrainSince = 0
		}
	}
	if c.Weight != 0 {
		m.Weight = c.Weight
	}
	if c.SetVote {
		m.Vote = c.Vote
	}
	if c.SetPriority {
		m.Priority = c.Priority
	}
	if c.Position.Known() {
		m.Position = c.Position
	}
	f.setMember(&m)
	return nil
}

// Reasons to refuse entries about members.
var (
	ErrMemberUnknown = errors.New("there is no such member")
	ErrMemberAlive   = errors.New("the member is alive")
	ErrLastMember    = errors.New("it is the last member")
	ErrEpoch         = errors.New("it is not the current epoch of the member")
)

// setMember adds or replaces a member in a new slice, because readers use the old one.
func (f *FSM) setMember(m *Member) {
	members := slices.Clone(f.st.Members)
	i, ok := memberIndex(members, m.ID)
	if ok {
		members[i] = *m
	} else {
		members = slices.Insert(members, i, *m)
	}
	f.st.Members = members
}

func nextEpoch(e uint16) uint16 {
	if e++; e == 0 {
		e = 1 // 0 means none
	}
	return e
}

func (c *MemberUp) apply(f *FSM) error {
	if f.st.IsRemoved(c.ID) || f.st.IsRevoked(c.KeyHash) {
		return ErrMemberRemoved
	}
	m := Member{ID: c.ID}
	if held, ok := f.st.Member(c.ID); ok {
		m = *held
	} else if c.Kind() == KindMemberUp2 && len(f.st.Members) > 0 {
		return fmt.Errorf("%w: %d", ErrMemberUnknown, c.ID)
	}
	if c.Feature != 0 { // otherwise it runs alone and has no cluster port
		if err := f.st.checkMemberLevel(c.Name, c.Version, c.Feature); err != nil {
			return err
		}
	}
	if other, ok := f.st.MemberByKeyHash(c.KeyHash); ok && other.ID != c.ID {
		return fmt.Errorf("%w: %s", ErrMemberKey, other.Name)
	}
	if c.Address != "" {
		m.Address = c.Address
	}
	if c.KeyHash != (KeyHash{}) {
		m.KeyHash = c.KeyHash
	}
	v4, _ := f.st.PublishedEndpoint(&m, false)
	v6, _ := f.st.PublishedEndpoint(&m, true)
	if c.Position.Known() {
		m.Position = c.Position
	}
	m.Name, m.Endpoints, m.Version, m.Feature = c.Name, c.Endpoints, c.Version, c.Feature
	f.st.updatePlanets(&m, v4, v6)
	if m.Drain == DrainStopping {
		m.Drain, m.DrainSince = DrainNone, 0
	}
	m.Epoch, m.Status, m.Up = nextEpoch(m.Epoch), StatusUp, f.st.Time
	m.Health, m.LastReport = nil, 0
	f.setMember(&m)
	f.resp.Epoch = m.Epoch
	return nil
}

func (c *MemberRemove) apply(f *FSM) error {
	i, ok := memberIndex(f.st.Members, c.ID)
	status := f.st.StatusOf(c.ID)
	switch {
	case !ok && f.st.IsRemoved(c.ID):
		return nil
	case !ok:
		return fmt.Errorf("%w: %d", ErrMemberUnknown, c.ID)
	case len(f.st.Members) == 1:
		return ErrLastMember
	case !c.Force && (status == StatusUp || status == StatusSuspect):
		return fmt.Errorf("%w: %s", ErrMemberAlive, f.st.Members[i].Name)
	}
	m := &f.st.Members[i]
	at, _ := removedIndex(f.st.Removed, c.ID)
	gone := Removed{ID: m.ID, Name: m.Name, KeyHash: m.KeyHash, At: f.st.Time}
	f.st.Removed = slices.Insert(slices.Clone(f.st.Removed), at, gone)
	f.st.Members = slices.Delete(slices.Clone(f.st.Members), i, i+1)
	f.st.RTTs = f.st.RTTs.only(f.st.Members)
	return nil
}

// apply ends the epoch of a member. All its attachments become stale, and so does everything that it still proposes in this
// epoch.
func (c *MemberDown) apply(f *FSM) error {
	m, ok := f.st.Member(c.ID)
	switch {
	case !ok:
		return fmt.Errorf("%w: %d", ErrMemberUnknown, c.ID)
	case m.Status != StatusUp || m.Epoch != c.Epoch:
		return fmt.Errorf("%w: %d of %s, which is at %d and %s", ErrEpoch, c.Epoch, m.Name, m.Epoch, m.Status)
	case c.Cause == DownSilent && f.st.Silence(m) < f.st.Settings.MemberDownAfter:
		return fmt.Errorf("%w: %s reported %s before the last health entry", ErrMemberAlive, m.Name, f.st.Silence(m))
	case c.Cause == DownLost && !f.st.lostByMajority(m.ID, c.Witnesses):
		return fmt.Errorf("%w: only %d others do not hear %s", ErrMemberAlive, len(c.Witnesses), m.Name)
	}
	down := *m
	down.Status, down.Epoch = StatusDown, nextEpoch(m.Epoch)
	f.setMember(&down)
	return nil
}

// lostByMajority reports whether the witnesses are a majority of the other members that are up.
func (s *State) lostByMajority(id table.MemberID, witnesses []table.MemberID) bool {
	up, confirm := 0, 0
	for i := range s.Members {
		m := &s.Members[i]
		if m.ID == id || m.Status != StatusUp {
			continue
		}
		up++
		if slices.Contains(witnesses, m.ID) {
			confirm++
		}
	}
	return confirm > up/2
}

func (c *Health) apply(f *FSM) error {
	f.dropStalledRestore()
	f.st.HealthTime = f.st.Time
	members := slices.Clone(f.st.Members)
	for i := range c.Reports {
		h := &c.Reports[i]
		if at, ok := memberIndex(members, h.Member); ok && members[at].Status == StatusUp && members[at].Epoch == h.Epoch {
			members[at].Health, members[at].LastReport = h, f.st.Time
		}
	}
	f.st.Members = members
	return nil
}

// KeyHash is the SHA-256 of a member's public key in PKIX form. It does not change when the certificate is renewed. The zero value
// means none.
type KeyHash = [32]byte

// MemberUp starts a new epoch of a member. All attachments of its older epochs become stale. [Response.Epoch] is the new epoch. A
// removed member is refused with [ErrMemberRemoved].
//
// If Address, KeyHash, Feature or Position is set, the member belongs to a cluster: it must have joined ([ErrMemberUnknown]) unless
// it is the first, and the key must be its own ([ErrMemberKey]). Fields that are not set keep their value in the log.
type MemberUp struct {
	ID        table.MemberID   // not 0
	Name      string           // 1 to 64 bytes, UTF-8
	Endpoints []netip.AddrPort // for clients, at most 32
	Version   string           // of the software, at most 64 bytes, UTF-8

	Address string  // host:port for other members; empty: none
	KeyHash KeyHash // zero: it has no key yet
	Feature uint16  // highest feature level of its software

	Position geo.Unit // location; unknown: keep the value in the log
}

// MemberRemove removes a member permanently: its attachments become stale, its key is revoked, its ID is never reused. Without
// Force, a member that is up is refused with [ErrMemberAlive]. The last member is always refused with [ErrLastMember]. Removing a
// removed member changes nothing.
type MemberRemove struct {
	ID    table.MemberID // not 0
	Force bool
}

// Health has the members' reports about themselves since the last such entry, collected by the leader. The time of the entry is the
// time of the reports. Reports from other epochs of a member are ignored.
type Health struct {
	Reports []HealthReport // ascending by member, 0 to [MaxReports]
}

// HealthReport is the state of one member.
type HealthReport struct {
	Member   table.MemberID // not 0
	Epoch    uint16         // epoch of the reporting member; not 0
	Load     uint16         // ‰ of its capacity; may exceed 1000
	CPU      uint16         // ‰ of its processors
	RSS      uint64         // bytes of memory in use
	PPS      uint32         // packets received per second
	Sessions uint32         // peers with a session
	LogLag   uint32         // known entries that it has not applied
	DiskFree uint64         // bytes
	Probes   []Probe        // ascending by member; at most [MaxProbes]
	Geo      GeoDatabase    // the database that it locates peers with
}

// GeoDatabase identifies a database of locations. The zero value means none.
type GeoDatabase struct {
	Hash  [8]byte // first bytes of the SHA-256 of the file
	Built uint32  // build time in seconds since [table.Epoch]
}

// Probe is the result of HELLOs from the reporting member to the public endpoints of another. Bit i stands for endpoint i of
// [Member.Endpoints].
type Probe struct {
	Member   table.MemberID // not 0, not the reporter
	Asked    uint32         // endpoints that were probed
	Answered uint32         // those that answered
	RTT      uint32         // shortest round trip in µs; 0: unknown
}

// MemberDown ends the epoch of a member. Its attachments become stale, and its status is [StatusDown] until the next [MemberUp]. It
// is refused with [ErrEpoch] if Epoch is not current, and with [ErrMemberAlive] if the cause does not apply.
type MemberDown struct {
	ID        table.MemberID // not 0
	Epoch     uint16
	Cause     DownCause
	Witnesses []table.MemberID // with DownLost: the members that cannot hear it, ascending; at most [MaxReports]
}

// DownCause is why a member is declared down. The numbers are part of the log format.
type DownCause uint8

// The causes.
const (
	DownSilent  DownCause = 0 // no report for the time in the setting member_down_after
	DownLost    DownCause = 1 // most of the other members that are up cannot hear it
	DownStopped DownCause = 2 // it announced its own shutdown
)

func (c *MemberUp) Kind() Kind {
	if c.Address == "" && c.KeyHash == (KeyHash{}) && c.Feature == 0 && !c.Position.Known() {
		return KindMemberUp
	}
	return KindMemberUp2
}

func (*MemberRemove) Kind() Kind { return KindMemberRemove }
func (*Health) Kind() Kind       { return KindHealth }
func (*MemberDown) Kind() Kind   { return KindMemberDown }

const (
	MaxReports = 256 // the most reports in one health entry
	MaxProbes  = 64  // the most probes in one report
)

func (w *wire) keyHash(p *KeyHash) {
	w.bytes(p[:])
	w.need(*p != KeyHash{}, "member without a key")
}

func (c *MemberUp) payload(w *wire) {
	w.member(&c.ID)
	w.text(&c.Name, 1)
	w.text(&c.Version, 0)
	w.endpoints(&c.Endpoints)
	if w.kind == KindMemberUp2 {
		w.hostPort(&c.Address)
		w.bytes(c.KeyHash[:])
		num(w, 2, &c.Feature)
		w.unit(&c.Position)
		w.need(c.Kind() == w.kind, "no cluster field is set")
	}
}

func (c *MemberRemove) payload(w *wire) {
	w.member(&c.ID)
	w.flag(&c.Force)
}

func (c *MemberDown) payload(w *wire) {
	w.member(&c.ID)
	w.epoch(&c.Epoch)
	num(w, 1, &c.Cause)
	w.need(c.Cause <= DownStopped, "unknown cause")
	list(w, 2, &c.Witnesses, 0, MaxReports, func(id *table.MemberID) {
		w.member(id)
		w.need(*id != c.ID, "a member is its own witness")
	})
	ascending(w, c.Witnesses, func(id *table.MemberID) table.MemberID { return *id })
	w.need(c.Cause == DownLost || len(c.Witnesses) == 0, "witnesses for a member that is not lost")
}

func (c *Health) payload(w *wire) {
	list(w, 2, &c.Reports, 0, MaxReports, func(h *HealthReport) {
		h.wire(w)
		h.Geo.wire(w)
	})
	ascending(w, c.Reports, func(h *HealthReport) table.MemberID { return h.Member })
}

func (h *HealthReport) wire(w *wire) {
	w.member(&h.Member)
	w.epoch(&h.Epoch)
	num(w, 2, &h.Load)
	num(w, 2, &h.CPU)
	num(w, 8, &h.RSS)
	num(w, 4, &h.PPS)
	num(w, 4, &h.Sessions)
	num(w, 4, &h.LogLag)
	num(w, 8, &h.DiskFree)
	list(w, 1, &h.Probes, 0, MaxProbes, func(p *Probe) {
		w.member(&p.Member)
		num(w, 4, &p.Asked)
		num(w, 4, &p.Answered)
		num(w, 4, &p.RTT)
		w.need(p.Member != h.Member, "a member probed itself")
		w.need(p.Answered&^p.Asked == 0, "answer from an endpoint that was not probed")
	})
	ascending(w, h.Probes, func(p *Probe) table.MemberID { return p.Member })
}

func (g *GeoDatabase) wire(w *wire) {
	w.bytes(g.Hash[:])
	num(w, 4, &g.Built)
}

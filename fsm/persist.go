package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"net/netip"
	"runtime"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A snapshot: a header, then blocks until an end block. All numbers are big-endian.
//
//	offset size
//	0      8    "rootdfsm"
//	8      2    version of the format: 8 from feature level 7 on; before, 7 with records, 6 with requests or a corrected time, 5 with
//	            virtual networks, an audit log or access rules, else 4
//	10     8    index of the last entry applied
//	18     8    number of peers
//	26     4    CRC-32C of all bytes before it
//
// One block:
//
//	offset size
//	0      1    type
//	1      4    size n of the payload
//	5      n    payload
//	5+n    4    CRC-32C of all bytes of the block before it
//
// The types, and their payloads:
//
//	'M'  first, once   see [State.meta]
//	'R'  any number    measured round trips: see rttSize
//	'N'  any number    whole records of package network, in its order
//	'A'  at most once  the records of [AuditLog]
//	'U'  at most once  see [Access.write]
//	'Q'  any number    whole records of the memory of requests: see [requests.write]
//	'C'  at most once  the [Offsets]
//	'O'  at most once  the plan of the latest operation
//	'D'  at most once  the documents
//	'K'  any number    whole records of package record: see [wire.recordChange]
//	'T'  at most once  the terms of tokens
//	'P'  any number    1 to 8192 peers, in any order: see recordSize
//	'E'  last, once    number of peers (8) and state hash (32); they must match the blocks before
const (
	snapshotMagic   = "rootdfsm"
	snapshotHeader  = 30
	snapshotVersion = 4
	networksVersion = 5 // with virtual networks, an audit log or access rules; their feature level ensures that all members can read it
	requestsVersion = 6 // with the memory of requests
	recordsVersion  = 7 // with records
	guardedVersion  = 8 // see guardedLevel

	blockMeta     = 'M'
	blockPeers    = 'P'
	blockRTTs     = 'R'
	blockNets     = 'N'
	blockAudit    = 'A'
	blockAccess   = 'U'
	blockRequests = 'Q'
	blockOffsets  = 'C'
	blockPlan     = 'O'
	blockDocs     = 'D'
	blockTable    = 'K'
	blockTerms    = 'T'
	blockEnd      = 'E'

	blockHeader  = 5
	blockTrailer = 4
	blockRecords = 8192
	// yieldRecords is the number of records after which writing yields the processor. Otherwise packets could wait 10 ms for the
	// scheduler.
	yieldRecords = 512

	maxMeta = 16 << 20
	endSize = 8 + len(Hash{})
)

// Frozen is the whole state at one index, while the state machine continues. It costs memory until it is released: see
// [table.Frozen]. Any goroutine may call its methods.
type Frozen struct {
	state State // without peers, which are in the frozen table
	peers *table.Frozen
}

var _ raft.FSMSnapshot = (*Frozen)(nil)

// Freeze returns the current state in microseconds, whatever the number of peers. It must be released. Any goroutine.
func (f *FSM) Freeze() (*Frozen, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.freeze()
}

func (f *FSM) freeze() (*Frozen, error) {
	if f.st.Halted != "" {
		return nil, fmt.Errorf("take snapshot: %w: %s", ErrHalted, f.st.Halted)
	}
	return &Frozen{state: f.st, peers: f.st.peers.Freeze()}, nil
}

// FreezeWhole is [FSM.Freeze] for a state machine that will continue from the result. It fails during a restore.
func (f *FSM) FreezeWhole() (*Frozen, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.staged != nil {
		return nil, fmt.Errorf("take snapshot: %w: a snapshot cannot include an unfinished restore", ErrRestoring)
	}
	return f.freeze()
}

func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	s, err := f.FreezeWhole()
	if err != nil {
		return nil, err // avoids a nil *Frozen in a non-nil interface
	}
	return s, nil
}

// Size returns the approximate number of bytes that Write writes.
func (s *Frozen) Size() int64 { return int64(s.state.Peers)*recordSize + 1<<10 }

// State returns the frozen state. It has the number of peers, but not the peers.
func (s *Frozen) State() *State { return &s.state }

// Format returns the version of the format that Write uses.
func (s *Frozen) Format() int { return int(s.state.format()) }
func (s *Frozen) Release()    { s.peers.Release() }

// Persist implements [raft.FSMSnapshot]. It runs concurrently with Apply.
func (s *Frozen) Persist(sink raft.SnapshotSink) error {
	if err := s.Write(sink); err != nil {
		_ = sink.Cancel()
		return fmt.Errorf("write snapshot %s: %w", sink.ID(), err)
	}
	return sink.Close()
}

// WriteWithoutPeers writes a snapshot that lacks the peers and their round trips, which are most of a large state.
func (s *Frozen) WriteWithoutPeers(w io.Writer) error {
	rest := Frozen{state: s.state}
	rest.state.Peers, rest.state.sum, rest.state.RTTs = 0, sum{}, RTTs{}
	return rest.Write(w)
}

// Write writes the snapshot for [FSM.Restore] and [NewReader]. It runs concurrently with Apply.
func (s *Frozen) Write(w io.Writer) error {
	st := &s.state
	b := append(make([]byte, 0, snapshotHeader), snapshotMagic...)
	b = binary.BigEndian.AppendUint16(b, st.format())
	b = binary.BigEndian.AppendUint64(b, st.Index)
	b = binary.BigEndian.AppendUint64(b, uint64(st.Peers))
	if _, err := w.Write(binary.BigEndian.AppendUint32(b, crc(b))); err != nil {
		return err
	}
	out := &blockWriter{w: w, b: make([]byte, blockHeader, blockHeader+blockRecords*recordSize+blockTrailer)}
	out.write(blockMeta, st.meta)
	st.RTTs.write(out)
	writeNetworks(out, st.Networks)
	out.write(blockAudit, st.Audit.write)
	out.write(blockAccess, st.Access.write)
	st.requests.write(out)
	out.write(blockOffsets, st.Offsets.write)
	out.write(blockPlan, st.writePlan)
	out.write(blockDocs, st.writeDocuments)
	st.writeRecords(out)
	out.write(blockTerms, st.writeTokenTerms)
	n := 0
	if s.peers != nil {
		s.peers.Range(func(r *table.Record) bool {
			out.b = appendRecord(out.b, r)
			out.flushAt(blockPeers, blockRecords*recordSize)
			n++
			if n%yieldRecords == 0 {
				runtime.Gosched()
			}
			return out.err == nil
		})
	}
	if out.err == nil && n != st.Peers {
		return fmt.Errorf("the peer table has %d peers, expected %d", n, st.Peers)
	}
	out.flush(blockPeers)
	hash := st.Hash()
	out.b = append(binary.BigEndian.AppendUint64(out.b, uint64(n)), hash[:]...)
	out.flush(blockEnd)
	return out.err
}

// blockWriter writes the blocks of a snapshot. After an error it writes nothing more.
type blockWriter struct {
	w   io.Writer
	b   []byte // room for the header of a block, then its payload
	err error
}

// flush writes the payload as one block, unless it is empty.
func (o *blockWriter) flush(kind byte) {
	if size := len(o.b) - blockHeader; size > 0 && o.err == nil {
		o.b[0] = kind
		binary.BigEndian.PutUint32(o.b[1:], uint32(size))
		_, o.err = o.w.Write(binary.BigEndian.AppendUint32(o.b, crc(o.b)))
	}
	o.b = o.b[:blockHeader]
}

// flushAt flushes if the payload has at least size bytes.
func (o *blockWriter) flushAt(kind byte, size int) {
	if len(o.b)-blockHeader >= size {
		o.flush(kind)
	}
}

// write encodes a payload and flushes it.
func (o *blockWriter) write(kind byte, payload func(*wire)) {
	w := wire{b: o.b, put: true}
	payload(&w)
	o.b = w.b
	o.flush(kind)
}

// meta encodes or decodes the meta block: the parts of the state that have no block of their own. Decoding needs a zero state.
func (s *State) meta(w *wire) {
	w.time(&s.Time)
	bootstrapped := s.Cluster.Bootstrapped()
	if w.flag(&bootstrapped); bootstrapped {
		c := Bootstrap{s.Cluster.ID, s.Cluster.Name, s.Cluster.Root, s.Cluster.Created}
		if c.payload(w); !w.put {
			s.Cluster = ClusterInfo{ID: c.ID, Name: c.Name, Root: c.Root, Created: c.Created}
		}
	}
	list(w, 2, &s.Members, 0, 0xffff, func(m *Member) {
		w.member(&m.ID)
		num(w, 2, &m.Epoch)
		num(w, 8, &m.Up)
		w.text(&m.Name, 1)
		w.text(&m.Version, 0)
		w.endpoints(&m.Endpoints)
	})
	ascending(w, s.Members, func(m *Member) table.MemberID { return m.ID })
	s.planet(w)
	s.Settings.wire(w)
	c := &s.Counters
	for _, n := range [...]*uint64{&c.Changes, &c.Created, &c.Expired, &c.Spared, &c.Collisions, &c.Unknown, &c.Stale, &c.Full, &c.Refused} {
		num(w, 8, n)
	}
	var reserved uint64
	num(w, 8, &reserved)
	w.need(reserved == 0, "reserved counter in use")
	num(w, 8, &s.Voters.Index)
	list(w, 2, &s.Voters.Servers, 0, 0xffff, func(srv *Server) {
		w.flag(&srv.Voter)
		w.string(2, &srv.ID)
		w.string(2, &srv.Address)
	})
	s.metaMembers(w)
	s.metaRest(w)
	for i := range s.Members {
		m := &s.Members[i]
		w.need(m.Status >= StatusJoining && m.Status <= StatusDown, "member with an unknown status")
		w.need((m.Status == StatusJoining) == (m.Epoch == 0), "member that is joining in an epoch, or up without one")
	}
}

func (s *State) planet(w *wire) {
	var raw string
	if s.Planet != nil {
		raw = string(s.Planet.Raw)
	}
	if w.string(2, &raw); w.put || raw == "" {
		return
	}
	world, n, err := vl1.DecodeWorld([]byte(raw))
	if err == nil && n != len(raw) {
		err = ErrMalformed
	}
	if err != nil {
		w.refuse(fmt.Errorf("planet: %w", err))
		return
	}
	s.Planet = &Planet{World: world, Raw: []byte(raw), Fingerprint: sha256.Sum256([]byte(raw))}
}

// wire encodes or decodes the settings that were set.
func (s *Settings) wire(w *wire) {
	n := len(s.explicit)
	num(w, 2, &n)
	if w.put {
		for _, kv := range s.explicit {
			w.string(1, &kv.Key)
			w.string(1, &kv.Value)
		}
		return
	}
	*s = DefaultSettings()
	for ; n > 0 && w.err == nil; n-- {
		var kv KeyValue
		w.text(&kv.Key, 1)
		w.text(&kv.Value, 1)
		next, err := s.With(kv.Key, kv.Value)
		if err != nil && w.err == nil {
			w.refuse(fmt.Errorf("%w: %w", ErrTooNew, err))
		}
		*s = next
	}
	if err := s.checkUnderstood(); err != nil {
		w.refuse(err)
	}
}

// metaMembers is the second part of the meta block.
func (s *State) metaMembers(w *wire) {
	for i := range s.Members {
		m := &s.Members[i]
		num(w, 1, &m.Status)
		w.time(&m.Joined)
		w.hostPort(&m.Address)
		w.bytes(m.KeyHash[:])
		num(w, 2, &m.Feature)
		w.time(&m.LastReport)
		reported := m.Health != nil
		if w.flag(&reported); reported {
			if !w.put {
				m.Health = new(HealthReport)
			}
			m.Health.wire(w)
			w.need(m.Health.Member == m.ID, "report of another member")
		}
	}
	w.time(&s.HealthTime)
	list(w, 2, &s.Removed, 0, 0xffff, func(r *Removed) {
		w.member(&r.ID)
		w.time(&r.At)
		w.bytes(r.KeyHash[:])
		w.text(&r.Name, 1)
	})
	ascending(w, s.Removed, func(r *Removed) table.MemberID { return r.ID })
	list(w, 2, &s.Tokens, 0, 0xffff, func(t *Token) {
		w.id(&t.ID)
		w.bytes(t.SecretHash[:])
		w.time(&t.Created)
		w.time(&t.Expires)
		w.time(&t.Used)
		num(w, 2, &t.Member)
		w.bytes(t.KeyHash[:])
		w.text(&t.Name, 0)
	})
	ascending(w, s.Tokens, func(t *Token) string { return string(t.ID[:]) })
}

// metaRest is the rest of the meta block.
func (s *State) metaRest(w *wire) {
	w.generation(&s.Cluster.Epoch)
	w.time(&s.Cluster.Restored)
	w.need(s.Cluster.Bootstrapped() || s.Cluster.Epoch == Epoch{} && s.Cluster.Restored == 0, "epoch without a cluster")
	for i := range s.Members {
		m := &s.Members[i]
		num(w, 1, &m.Drain)
		w.time(&m.DrainSince)
		num(w, 2, &m.Weight)
		num(w, 1, &m.Vote)
		num(w, 1, &m.Priority)
		num(w, 8, &m.Planet4)
		num(w, 8, &m.Planet6)
		w.need(m.Drain <= DrainStopping && m.Vote <= VoteStandby, "member with an unknown drain or vote")
	}
	c := &s.Counters
	for _, n := range [...]*uint64{&c.Handoffs, &c.HandoffsRefused, &c.HandoffsDone, &c.HandoffsFailed, &c.HandoffsCancelled, &c.HandoffsVoid, &c.HandoffLevels} {
		num(w, 8, n)
	}
	for i := range s.Members {
		m := &s.Members[i]
		if w.unit(&m.Position); m.Health != nil {
			m.Health.Geo.wire(w)
		}
	}
	s.Backups.wire(w)
	s.operation(w)
	list(w, 2, &s.Operators, 0, 0xffff, func(o *Operator) {
		o.payload(w)
		w.need(o.Expires > 0, "operator without an expiry")
	})
	ascending(w, s.Operators, func(o *Operator) string { return string(o.KeyHash[:]) })
	list(w, 2, &s.History, 0, maxHistory, func(c *SettingChange) { c.wire(w) })
	if s.Feature() >= SitesLevel {
		for i := range s.Members {
			w.text(&s.Members[i].Site, 0)
		}
	}
}

// handoffSize is the size of the state of a peer's handoffs:
//
//	offset size
//	0      2    target of the handoff in progress; 0: none
//	2      2    member that sends the peer, or sent it last
//	4      4    time of the last handoff or push, seconds since 2020-01-01
//	8      1    pushes in a row
//	9      1    assumed priority of the IPv4 path; 0 is 1
//	10     1    assumed priority of the IPv6 path
//	11     1    failed handoffs in a row
//	12     2    target of the last one that failed
//	14     1    moves that count
//	15     1    1 if the handoff is for IPv6, else 0
//	16     4    attached to its IPv4 member since, seconds since 2020-01-01; 0: unknown
//	20     4    the same for IPv6
const handoffSize = 24

func putHandoff(b *[handoffSize]byte, h *table.Handoff) {
	binary.BigEndian.PutUint16(b[0:], uint16(h.Target))
	binary.BigEndian.PutUint16(b[2:], uint16(h.From))
	binary.BigEndian.PutUint32(b[4:], h.At)
	b[8], b[9], b[10], b[11] = h.Pushes, h.Prio4, h.Prio6, h.Fails
	binary.BigEndian.PutUint16(b[12:], uint16(h.Failed))
	b[14], b[15] = h.Moves, 0
	if h.V6 {
		b[15] = 1
	}
	binary.BigEndian.PutUint32(b[16:], h.Since4)
	binary.BigEndian.PutUint32(b[20:], h.Since6)
}

// readHandoff reads the state of a peer's handoffs. It returns what is wrong with it, or "".
func readHandoff(b *[handoffSize]byte, h *table.Handoff) (why string) {
	h.Target, h.From = table.MemberID(binary.BigEndian.Uint16(b[0:])), table.MemberID(binary.BigEndian.Uint16(b[2:]))
	h.At = binary.BigEndian.Uint32(b[4:])
	h.Pushes, h.Prio4, h.Prio6, h.Fails = b[8], b[9], b[10], b[11]
	h.Failed, h.Moves, h.V6 = table.MemberID(binary.BigEndian.Uint16(b[12:])), b[14], b[15] == 1
	h.Since4, h.Since6 = binary.BigEndian.Uint32(b[16:]), binary.BigEndian.Uint32(b[20:])
	if b[15] > 1 {
		return "family of a handoff is neither 0 nor 1"
	}
	return ""
}

// recordSize is the size of a peer's record in a snapshot. Each record has exactly one encoding.
//
//	offset size
//	0      5    address
//	5      64   public key
//	69     6    IPv4 endpoint: address, port. All zero: none
//	75     18   IPv6 endpoint: address, port. All zero: none
//	93     2    member of the IPv4 attachment
//	95     2    its epoch
//	97     2    member of the IPv6 attachment
//	99     2    its epoch
//	101    4    last seen, seconds since 2020-01-01
//	105    6    timestamp of its planet, ms. 0: unknown
//	111    1    protocol. 0: software unknown
//	112    1    major version
//	113    1    minor version
//	114    2    revision
//	116    6    position: three signed 16-bit components of a unit vector
//	122    1    flags, at most table.MaxFlags
//	123    24   handoff: see putHandoff
const (
	recordSize = handoffAt + handoffSize
	handoffAt  = 123
)

func appendRecord(b []byte, r *table.Record) []byte {
	n := len(b)
	b = slices.Grow(b, recordSize)[:n+recordSize]
	putRecord((*[recordSize]byte)(b[n:]), r)
	return b
}

func putRecord(b *[recordSize]byte, r *table.Record) {
	binary.BigEndian.PutUint32(b[0:], uint32(r.Address>>8))
	b[4] = byte(r.Address)
	copy(b[5:69], r.Key[:])
	clear(b[69:93])
	if r.V4.IsValid() {
		ip := r.V4.Addr().As4()
		copy(b[69:73], ip[:])
		binary.BigEndian.PutUint16(b[73:], r.V4.Port())
	}
	if r.V6.IsValid() {
		ip := r.V6.Addr().As16()
		copy(b[75:91], ip[:])
		binary.BigEndian.PutUint16(b[91:], r.V6.Port())
	}
	binary.BigEndian.PutUint16(b[93:], uint16(r.V4Member))
	binary.BigEndian.PutUint16(b[95:], r.V4Epoch)
	binary.BigEndian.PutUint16(b[97:], uint16(r.V6Member))
	binary.BigEndian.PutUint16(b[99:], r.V6Epoch)
	binary.BigEndian.PutUint32(b[101:], r.LastSeen)
	binary.BigEndian.PutUint16(b[105:], uint16(r.Planet>>32))
	binary.BigEndian.PutUint32(b[107:], uint32(r.Planet))
	b[111], b[112], b[113] = r.Protocol, r.Major, r.Minor
	binary.BigEndian.PutUint16(b[114:], r.Revision)
	for i, p := range r.Position {
		binary.BigEndian.PutUint16(b[116+2*i:], uint16(p))
	}
	b[122] = r.Flags
	putHandoff((*[handoffSize]byte)(b[handoffAt:]), &r.Handoff)
}

// readRecord reads a record. It returns what is wrong with it, or "".
func readRecord(f *[recordSize]byte, r *table.Record) (why string) {
	*r = table.Record{Address: vl1.AddressFrom(f[:]), Key: vl1.PublicKey(f[5:69])}
	if r.Address.Reserved() {
		return "address " + r.Address.String() + " is reserved"
	}
	if v4 := [6]byte(f[69:75]); v4 != [6]byte{} {
		r.V4 = netip.AddrPortFrom(netip.AddrFrom4([4]byte(v4[:])), binary.BigEndian.Uint16(v4[4:]))
		if why := checkEndpoint(r.V4); why != "" {
			return why
		}
	}
	if v6 := [18]byte(f[75:93]); v6 != [18]byte{} {
		r.V6 = netip.AddrPortFrom(netip.AddrFrom16([16]byte(v6[:])), binary.BigEndian.Uint16(v6[16:]))
		if why := checkEndpoint(r.V6); why != "" {
			return why
		}
	}
	r.V4Member, r.V4Epoch = table.MemberID(binary.BigEndian.Uint16(f[93:])), binary.BigEndian.Uint16(f[95:])
	r.V6Member, r.V6Epoch = table.MemberID(binary.BigEndian.Uint16(f[97:])), binary.BigEndian.Uint16(f[99:])
	r.LastSeen = binary.BigEndian.Uint32(f[101:])
	r.Planet = uint64(binary.BigEndian.Uint16(f[105:]))<<32 | uint64(binary.BigEndian.Uint32(f[107:]))
	r.Protocol, r.Major, r.Minor, r.Revision = f[111], f[112], f[113], binary.BigEndian.Uint16(f[114:])
	for i := range r.Position {
		r.Position[i] = int16(binary.BigEndian.Uint16(f[116+2*i:]))
	}
	if r.Flags = f[122]; r.Flags > table.MaxFlags {
		return fmt.Sprintf("flags of %s are %#x", r.Address, r.Flags)
	}
	return readHandoff((*[handoffSize]byte)(f[handoffAt:]), &r.Handoff)
}

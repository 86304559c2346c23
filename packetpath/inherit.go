package packetpath

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// A process that replaces another one on the same sockets inherits its sessions and its multicast groups. The old process exports all of
// them while it serves. Then it stops reading, and exports only the sessions that have a new path. So the pause does not grow with the number
// of peers.
//
// An export is a row of records: kind 1 | length 2 | body. Readers skip unknown kinds, and bytes at the end of a body, so that a later
// version can add both. Times are ms by the clock of the first record. Endpoints are encoded as in VL1.
//
//	head     clock 8 | listen addresses, in the order of their index
//	session  identity 71 | key | version 8 | planet 8 | heard 8 | observed 8 | probe 1 | unused 24 |
//	         number of partners 1 | partners, 5 each | number of paths 1 | paths |
//	         its last regular HELLO 8 | former members 4 | 1 if partners are lost 1
//	standby  a session whose only path is the one on which the standby reaches it
//	path     endpoint | local endpoint | index of the listen address 2 | flags 1 | port in its HELLO 2 | round trip 4 |
//	         heard 8 | proved 8 | kept 8 | echoed 8 | ID of that ECHO 8
//	like     peer 5 | group 18 | time 8
const (
	recordHead    = 1
	recordSession = 2
	recordLike    = 3
	recordStandby = 4
)

// unusedHandoffBytes are where older versions describe the handoffs of a session. Handoffs end with the process, as at a restart: only its
// handoff manager would end the silence towards the peer if the target failed.
const unusedHandoffBytes = 24

// Flags of a path: what it is confirmed for, and which pointers of its session lead to it.
const (
	pathConfirmed = 1 << iota
	pathBest
	pathOfFamily
	pathMain
	pathTCP // its index is beyond the listen addresses, so versions that hand over no connections drop it
)

// changedSessions are the sessions with a new path since [Root.TrackChanges].
type changedSessions struct {
	mu  sync.Mutex // guards all
	all map[vl1.Address]*session
}

// TrackChanges begins to note the sessions for [Root.ExportChanges].
func (r *Root) TrackChanges() { r.changed.Store(&changedSessions{all: map[vl1.Address]*session{}}) }

func (r *Root) noteChange(s *session) {
	if c := r.changed.Load(); c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.all[s.id.Address] = s
	}
}

// Export writes all sessions and subscriptions for [Root.Import]. The root may go on serving.
func (r *Root) Export(w io.Writer) error {
	out := r.newExporter(w)
	for shard := range sessionShards {
		r.sessions.each(shard, out.session)
		r.parked.each(shard, func(p *parkedStandby) {
			if s := r.restoreSession(p); s != nil {
				out.session(s)
			}
		})
	}
	for i := range r.groups.shards {
		for _, l := range r.groups.shards[i].likes() {
			out.record(recordLike, binary.BigEndian.AppendUint64(l.group.Append(l.peer.Append(out.body[:0])), uint64(l.seen)))
		}
	}
	return out.Flush()
}

// ExportChanges writes the sessions that have changed since [Root.TrackChanges]. Stop the readers of the sockets first.
func (r *Root) ExportChanges(w io.Writer) error {
	c := r.changed.Load()
	c.mu.Lock()
	changed := slices.Collect(maps.Values(c.all))
	c.mu.Unlock()
	out := r.newExporter(w)
	for _, s := range changed {
		out.session(s)
	}
	return out.Flush()
}

// datedLike is a subscription with the time of its last LIKE.
type datedLike struct {
	subscription
	seen int64
}

// likes returns the subscriptions of a shard, the oldest of each group first.
func (s *groupShard) likes() []datedLike {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []datedLike
	for g, gr := range s.groups {
		for i := gr.head; i != noIndex; i = gr.members[i].next {
			all = append(all, datedLike{subscription{g, gr.members[i].peer}, gr.members[i].seen})
		}
	}
	return all
}

// exporter writes records. Flush returns the first error.
type exporter struct {
	*bufio.Writer
	root *Root
	body []byte
}

func (r *Root) newExporter(w io.Writer) *exporter {
	out := &exporter{Writer: bufio.NewWriterSize(w, 64<<10), root: r}
	head := binary.BigEndian.AppendUint64(nil, uint64(r.clock()))
	for _, l := range r.sockets.listeners {
		head = vl1.AppendEndpoint(head, l.addr)
	}
	out.record(recordHead, head)
	return out
}

func (e *exporter) record(kind byte, body []byte) {
	_, _ = e.Write(binary.BigEndian.AppendUint16(append(e.AvailableBuffer(), kind), uint16(len(body))))
	_, _ = e.Write(body)
	e.body = body
}

func appendTimes(b []byte, times ...*atomic.Int64) []byte {
	for _, t := range times {
		b = binary.BigEndian.AppendUint64(b, uint64(t.Load()))
	}
	return b
}

// session writes a session, unless another member or a later HELLO will make it again anyway.
func (e *exporter) session(s *session) {
	kind, sb := byte(recordSession), s.standby.Load()
	if sb != nil && s.hasPaths() && e.root.hasInLog(s.id.Address) { // the peer has come here, and the standby has not ended yet
		sb = nil
	}
	var standbyPath *path
	if sb != nil {
		kind, standbyPath = recordStandby, sb.at.Load()
	}
	if s.marks.has(markAssumed) || (sb != nil && standbyPath == nil) {
		return
	}
	b := append(s.id.AppendBinary(e.body[:0]), s.key[:]...)
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s.version.Load()), s.planet.Load())
	b = binary.BigEndian.AppendUint64(appendTimes(b, &s.heard), uint64(s.observed.ms()))
	b = append(b, byte(index(s.isProbe())))
	b = append(b, make([]byte, unusedHandoffBytes)...)
	count := len(b)
	b = append(b, 0)
	if p := s.partners.Load(); p != nil {
		for i := range p.slots {
			if a := vl1.Address(p.slots[i].Load() &^ pendingPartner); a != 0 {
				b = a.Append(b)
				b[count]++
			}
		}
	}
	if sb != nil {
		b = s.appendPath(append(b, 1), standbyPath)
	} else {
		b = s.appendPaths(b)
	}
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(s.reach.HelloMs())), s.reach.Formers())
	e.record(kind, append(b, byte(index(s.marks.has(markLostPartners)))))
}

// hasInLog reports whether the log has a peer at this member, in any address family.
func (r *Root) hasInLog(peer vl1.Address) bool {
	var words table.Words
	if !r.view.PeerHot(peer, &words) {
		return false
	}
	state := r.view.State()
	v4, hasIPv4 := state.AttachedIn(&words, false)
	v6, hasIPv6 := state.AttachedIn(&words, true)
	return (hasIPv4 && v4 == r.member) || (hasIPv6 && v6 == r.member)
}

func (s *session) appendPaths(b []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	b = append(b, byte(len(s.paths)))
	for _, p := range s.paths {
		b = s.appendPath(b, p)
	}
	return b
}

func (s *session) appendPath(b []byte, p *path) []byte {
	var flags byte
	a := p.addr.Addr()
	for i, is := range [...]bool{p.confirmed.Load(), s.best.Load() == p, s.bestFor(a).Load() == p, s.main[family(a)].Load() == p, p.tcp} {
		if is {
			flags |= 1 << i
		}
	}
	b = vl1.AppendEndpoint(vl1.AppendEndpoint(b, p.addr), netip.AddrPortFrom(p.local, 0))
	b = append(binary.BigEndian.AppendUint16(b, uint16(p.port)), flags)
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(b, uint16(p.sentTo.Load())), uint32(p.rtt.Load()))
	b = binary.BigEndian.AppendUint64(appendTimes(b, &p.heard, &p.proved), uint64(p.kept.ms()))
	return binary.BigEndian.AppendUint64(appendTimes(b, &p.echoed), p.echoID.Load())
}

var errNoHead = errors.New("the first record is missing")

// Import takes over the result of [Root.Export] or [Root.ExportChanges], and returns the peers of its sessions. Call it before the root
// reads from its sockets: see [Options.Start]. Paths to an address at which this root does not listen are dropped. Paths through TCP
// connections end later, unless those are handed over, too.
func (r *Root) Import(from io.Reader) (peers []vl1.Address, err error) {
	in, buffer := bufio.NewReaderSize(from, 64<<10), make([]byte, 1<<16)
	var d importer
	for {
		if _, err := io.ReadFull(in, buffer[:3]); errors.Is(err, io.EOF) {
			return peers, nil
		} else if err != nil {
			return nil, fmt.Errorf("read sessions: %w", err)
		}
		kind := buffer[0]
		d.rest = buffer[:binary.BigEndian.Uint16(buffer[1:])]
		if _, err := io.ReadFull(in, d.rest); err != nil {
			return nil, fmt.Errorf("read sessions: %w", err)
		}
		switch {
		case kind == recordHead:
			d.head(r)
		case d.ports == nil:
			d.err = errNoHead
		case kind == recordSession:
			if s := d.session(); d.err == nil && r.sessions.replace(s) {
				peers = append(peers, s.id.Address)
			}
		case kind == recordStandby:
			if s := d.session(); d.err == nil {
				r.inheritStandby(s)
			}
		case kind == recordLike:
			peer, group := vl1.AddressFrom(d.take(vl1.AddressLen)), vl1.GroupList(d.take(vl1.GroupLen)).At(0)
			if seen := d.time(); d.err == nil {
				r.groups.Like(peer, group, seen)
			}
		}
		if d.err != nil {
			return nil, fmt.Errorf("read sessions: record of kind %d: %w", kind, d.err)
		}
	}
}

// inheritStandby adds a session as that of a standby. Its path must not count as one of the session, or packets would bring the peer here.
func (r *Root) inheritStandby(s *session) {
	if len(s.paths) == 0 {
		return
	}
	if old := r.sessions.get(s.id.Address); old != nil {
		r.sessions.remove(old)
	}
	sb := &standby{}
	sb.at.Store(s.paths[0])
	sb.until.Store(r.clock() + standbyFor)
	s.paths = nil
	s.choose()
	s.standby.Store(sb)
	r.sessions.insertForOther(s, r.sessions.max+r.parked.max)
}

// importer decodes records. After the first error its methods return zeros.
type importer struct {
	rest  []byte // of the current record
	err   error
	shift int64 // from the clock of the export to this one
	ports []int // from the indexes of the export to these; -1: this root does not listen there
	tcp   int   // the index of TCP connections; -1: this root has none
}

func (d *importer) take(n int) []byte {
	if len(d.rest) < n {
		d.rest, d.err = nil, vl1.ErrShort
		return make([]byte, n)
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *importer) number(size int) (n uint64) {
	for _, b := range d.take(size) {
		n = n<<8 | uint64(b)
	}
	return n
}

// time keeps 0, which means never.
func (d *importer) time() int64 {
	if t := int64(d.number(8)); t != 0 {
		return t + d.shift
	}
	return 0
}

func (d *importer) endpoint() netip.AddrPort {
	at, n, err := vl1.DecodeEndpoint(d.rest)
	if err != nil {
		d.rest, d.err = nil, err
		return netip.AddrPort{}
	}
	d.rest = d.rest[n:]
	return at
}

func (d *importer) head(r *Root) {
	d.shift, d.ports = r.clock()-int64(d.number(8)), []int{}
	d.tcp = -1
	if r.tcp != nil {
		d.tcp = len(r.sockets.listeners)
	}
	for own := r.sockets.Addrs(); len(d.rest) > 0; {
		d.ports = append(d.ports, slices.Index(own, d.endpoint()))
	}
}

func (d *importer) session() *session {
	s := new(session)
	var err error
	if s.id, _, err = vl1.DecodeIdentity(d.take(vl1.IdentityLen)); err != nil {
		d.err = err
		return nil
	}
	copy(s.key[:], d.take(len(s.key)))
	s.version.Store(d.number(8))
	s.planet.Store(d.number(8))
	s.heard.Store(d.time())
	s.observed.set(d.time())
	s.marks.set(markIsProbe, d.number(1) != 0)
	d.take(unusedHandoffBytes)
	for range d.number(1) {
		s.partnersOrNew().add(vl1.Address(d.number(vl1.AddressLen)))
	}
	for range d.number(1) {
		d.path(s)
	}
	if s.best.Load() == nil {
		s.choose()
	}
	if len(d.rest) > 0 { // older versions end here
		s.reach.SetHelloMs(d.time())
		s.reach.SetFormers(uint32(d.number(4)))
	}
	if len(d.rest) > 0 { // or here
		s.marks.set(markLostPartners, d.number(1) != 0)
	}
	return s
}

// port translates the index of a listen address. It returns -1 if this root does not listen there.
func (d *importer) port(exported int, tcp bool) int {
	switch {
	case tcp:
		return d.tcp
	case exported < len(d.ports):
		return d.ports[exported]
	}
	return -1
}

func (d *importer) path(s *session) {
	from := origin{addr: d.endpoint(), local: d.endpoint().Addr()}
	exported, flags := int(d.number(2)), d.number(1)
	from.tcp = flags&pathTCP != 0
	port := d.port(exported, from.tcp)
	p := new(path)
	if from.addr.IsValid() && port >= 0 && len(s.paths) < maxPaths {
		from.port = int32(port)
		p = s.add(from)
	} else {
		flags = 0
	}
	p.sentTo.Store(uint32(d.number(2)))
	p.rtt.Store(int32(d.number(4)))
	p.heard.Store(d.time())
	p.proved.Store(d.time())
	p.kept.set(d.time())
	p.echoed.Store(d.time())
	p.confirmed.Store(flags&pathConfirmed != 0)
	if id := d.number(8); flags&pathConfirmed == 0 { // on other paths, the old process may get the answer
		p.echoID.Store(id)
	}
	if flags&pathBest != 0 {
		s.best.Store(p)
	}
	if flags&pathOfFamily != 0 {
		s.bestFor(from.addr.Addr()).Store(p)
	}
	if flags&pathMain != 0 {
		s.main[family(from.addr.Addr())].Store(p)
	}
}

// Report tells the log where some peers are. The process that exported their sessions may have had no log any more.
func (r *Root) Report(peers []vl1.Address) {
	w := r.newWorker(0)
	for batch := range slices.Chunk(peers, batchSize) {
		w.begin()
		for _, peer := range batch {
			if s := r.sessions.get(peer); s != nil {
				w.placeAll(s)
			}
		}
		w.end()
	}
}

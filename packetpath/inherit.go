package packetpath

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/standby"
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
//	         its last regular HELLO 8 | former members 4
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

// TrackChanges begins to note the sessions for [Root.ExportChanges].
func (r *Root) TrackChanges() { r.shared.TrackChanges() }

// Export writes all sessions and subscriptions for [Root.Import]. The root may go on serving.
func (r *Root) Export(w io.Writer) error {
	out := r.newExporter(w)
	for shard := range session.Shards {
		r.shared.Sessions.Each(shard, out.session)
		r.standbys.EachParkedAsSession(shard, out.session)
	}
	r.groups.Subscriptions.Each(func(peer vl1.Address, group vl1.Group, seenMs int64) {
		out.record(recordLike, binary.BigEndian.AppendUint64(group.Append(peer.Append(out.body[:0])), uint64(seenMs)))
	})
	return out.Flush()
}

// ExportChanges writes the sessions that have changed since [Root.TrackChanges]. Stop the readers of the sockets first.
func (r *Root) ExportChanges(w io.Writer) error {
	out := r.newExporter(w)
	for _, s := range r.shared.Changes() {
		out.session(s)
	}
	return out.Flush()
}

// exporter writes records. Flush returns the first error.
type exporter struct {
	*bufio.Writer
	root *Root
	body []byte
}

func (r *Root) newExporter(w io.Writer) *exporter {
	out := &exporter{Writer: bufio.NewWriterSize(w, 64<<10), root: r}
	head := binary.BigEndian.AppendUint64(nil, uint64(r.shared.Clock()))
	for _, l := range r.shared.Listeners {
		head = vl1.AppendEndpoint(head, l.Addr)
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
func (e *exporter) session(s *session.Session) {
	kind, sb := byte(recordSession), s.Standby.Load()
	if sb != nil && s.HasPaths() && e.root.hasInLog(s.ID.Address) { // the peer has come here, and the standby has not ended yet
		sb = nil
	}
	var standbyPath *session.Path
	if sb != nil {
		kind, standbyPath = recordStandby, sb.At.Load()
	}
	if s.Marks.Has(session.MarkAssumed) || (sb != nil && standbyPath == nil) {
		return
	}
	b := append(s.ID.AppendBinary(e.body[:0]), s.Key[:]...)
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s.Version.Load()), s.Planet.Load())
	b = binary.BigEndian.AppendUint64(appendTimes(b, &s.Heard), uint64(s.Observed.Ms()))
	b = append(b, byte(session.Index(s.IsProbe())))
	b = append(b, make([]byte, unusedHandoffBytes)...)
	count := len(b)
	b = append(b, 0)
	for partner := range s.EachPartner {
		b = partner.Append(b)
		b[count]++
	}
	if sb != nil {
		b = appendPath(append(b, 1), s, standbyPath)
	} else {
		b = appendPaths(b, s)
	}
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(s.Recovery.HelloMs())), s.Recovery.Formers())
	e.record(kind, b)
}

// hasInLog reports whether the log has a peer at this member, in any address family.
func (r *Root) hasInLog(peer vl1.Address) bool {
	var words table.Words
	if !r.shared.View.PeerHot(peer, &words) {
		return false
	}
	state := r.shared.View.State()
	v4, hasIPv4 := state.AttachedIn(&words, false)
	v6, hasIPv6 := state.AttachedIn(&words, true)
	return (hasIPv4 && v4 == r.shared.Member) || (hasIPv6 && v6 == r.shared.Member)
}

func appendPaths(b []byte, s *session.Session) []byte {
	var space [session.MaxPaths]*session.Path
	paths := s.AllPaths(space[:0])
	b = append(b, byte(len(paths)))
	for _, p := range paths {
		b = appendPath(b, s, p)
	}
	return b
}

func appendPath(b []byte, s *session.Session, p *session.Path) []byte {
	var flags byte
	a := p.Addr.Addr()
	for i, is := range [...]bool{p.Confirmed.Load(), s.Best.Load() == p, s.BestFor(a).Load() == p, s.Main[session.Family(a)].Load() == p, p.TCP} {
		if is {
			flags |= 1 << i
		}
	}
	b = vl1.AppendEndpoint(vl1.AppendEndpoint(b, p.Addr), netip.AddrPortFrom(p.Local, 0))
	b = append(binary.BigEndian.AppendUint16(b, uint16(p.Port)), flags)
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(b, uint16(p.SentTo.Load())), uint32(p.RTT.Load()))
	b = binary.BigEndian.AppendUint64(appendTimes(b, &p.Heard, &p.Proved), uint64(p.Kept.Ms()))
	return binary.BigEndian.AppendUint64(appendTimes(b, &p.Echoed), p.EchoID.Load())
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
			if s := d.session(); d.err == nil && r.shared.Sessions.Replace(s) {
				peers = append(peers, s.ID.Address)
			}
		case kind == recordStandby:
			if s := d.session(); d.err == nil {
				r.inheritStandby(s)
			}
		case kind == recordLike:
			peer, group := vl1.AddressFrom(d.take(vl1.AddressLen)), vl1.GroupList(d.take(vl1.GroupLen)).At(0)
			if seen := d.time(); d.err == nil {
				r.groups.Subscriptions.Like(peer, group, seen)
			}
		}
		if d.err != nil {
			return nil, fmt.Errorf("read sessions: record of kind %d: %w", kind, d.err)
		}
	}
}

// inheritStandby adds a session as that of a standby. Its path must not count as one of the session, or packets would bring the peer here.
func (r *Root) inheritStandby(s *session.Session) {
	paths := s.AllPaths(nil)
	if len(paths) == 0 {
		return
	}
	if old := r.shared.Sessions.Get(s.ID.Address); old != nil {
		r.shared.Sessions.Remove(old)
	}
	sb := &session.Standby{}
	sb.At.Store(paths[0])
	sb.Until.Store(r.shared.Clock() + standby.StandbyFor)
	s.RemovePaths(func(*session.Path) bool { return true })
	s.Standby.Store(sb)
	r.shared.Sessions.InsertForOther(s, r.shared.Sessions.Max+standby.ParkedPerSession*r.shared.Sessions.Max)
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
	d.shift, d.ports = r.shared.Clock()-int64(d.number(8)), []int{}
	d.tcp = -1
	if r.tcp != nil {
		d.tcp = len(r.shared.Listeners)
	}
	for own := r.sockets.Addrs(); len(d.rest) > 0; {
		d.ports = append(d.ports, slices.Index(own, d.endpoint()))
	}
}

func (d *importer) session() *session.Session {
	s := new(session.Session)
	var err error
	s.ID, _, err = vl1.DecodeIdentity(d.take(vl1.IdentityLen))
	if err != nil {
		d.err = err
		return nil
	}
	copy(s.Key[:], d.take(len(s.Key)))
	s.Version.Store(d.number(8))
	s.Planet.Store(d.number(8))
	s.Heard.Store(d.time())
	s.Observed.Set(d.time())
	s.Marks.Set(session.MarkIsProbe, d.number(1) != 0)
	d.take(unusedHandoffBytes)
	for range d.number(1) {
		s.AddPartner(vl1.Address(d.number(vl1.AddressLen)))
	}
	for i := range d.number(1) {
		d.path(s, i < session.MaxPaths)
	}
	s.ChooseIfUnset()
	if len(d.rest) > 0 { // older versions end here
		s.Recovery.SetHelloMs(d.time())
		s.Recovery.SetFormers(uint32(d.number(4)))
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

func (d *importer) path(s *session.Session, hasRoom bool) {
	from := session.Origin{Addr: d.endpoint(), Local: d.endpoint().Addr()}
	exported, flags := int(d.number(2)), d.number(1)
	from.TCP = flags&pathTCP != 0
	port := d.port(exported, from.TCP)
	p := new(session.Path)
	if from.Addr.IsValid() && port >= 0 && hasRoom {
		from.Port = int32(port)
		p = s.AddPath(from)
	} else {
		flags = 0
	}
	p.SentTo.Store(uint32(d.number(2)))
	p.RTT.Store(int32(d.number(4)))
	p.Heard.Store(d.time())
	p.Proved.Store(d.time())
	p.Kept.Set(d.time())
	p.Echoed.Store(d.time())
	p.Confirmed.Store(flags&pathConfirmed != 0)
	if id := d.number(8); flags&pathConfirmed == 0 { // on other paths, the old process may get the answer
		p.EchoID.Store(id)
	}
	if flags&pathBest != 0 {
		s.Best.Store(p)
	}
	if flags&pathOfFamily != 0 {
		s.BestFor(from.Addr.Addr()).Store(p)
	}
	if flags&pathMain != 0 {
		s.Main[session.Family(from.Addr.Addr())].Store(p)
	}
}

// Report tells the log where some peers are. The process that exported their sessions may have had no log any more.
func (r *Root) Report(peers []vl1.Address) {
	w := r.newWorker(0)
	for batch := range slices.Chunk(peers, core.BatchSize) {
		w.begin()
		for _, peer := range batch {
			if s := r.shared.Sessions.Get(peer); s != nil {
				w.handoffs.PlaceAll(s)
			}
		}
		w.end()
	}
}

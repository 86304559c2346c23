package packetpath

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Each member that has clients watches the other roots of the planet from its client port, at each of their addresses. It asks two things: whether the root
// answers there, and whether it relays.
//
//	member                              other root
//	  ├── ECHO: flags, token ──────────────►│ any root answers it
//	  │◄──────────────────────────────── OK ─┤
//	  ├── packet to loopAddress: token ────►│ it relays the packet back
//	  │◄─────────────────────────────────────┤
//
// Only a root that sends such ECHOs itself relays to loopAddress. So zerotier-one and the previous release are judged by the ECHO alone.
const (
	rootProbeEvery  = 700    // ms between two probes of an address
	rootEchoEvery   = 5_000  // ms between two ECHOs while the relayed packets return
	rootProbesLost  = 3      // probes in a row without an answer, after which the verdict changes
	rootProbesKept  = 3      // the same with an answer, after which a root is well again
	rootLoopsFor    = 12_000 // ms after an ECHO of a root in which it is expected to relay to loopAddress
	accusedFor      = 3_000  // ms for which an accusation holds
	rootEventQueue  = 1024
	rootEchoPayload = 1 + 8

	// loopAddress is reserved, so no device has it.
	loopAddress vl1.Address = 0xff_ffff_ffff
)

// Flags of the ECHO.
const (
	flagLoops   = 1 // the sender relays to loopAddress
	flagAccuses = 2 // the receiver answers the sender, but does not relay
	flagResets  = 4 // no probe: the token is the address of a client that the sender has lost, and that the receiver should reset
)

// RootVerdict is what a member has found out about another root at one address.
type RootVerdict uint8

// The verdicts.
const (
	RootUnknown     RootVerdict = iota // there were too few probes
	RootWell                           // it answers, and relays as far as that can be tested
	RootSilent                         // it does not answer
	RootNotRelaying                    // it answers, but does not relay
)

// OtherRoot is the verdict on one address of another root.
type OtherRoot struct {
	Root     vl1.Address
	Endpoint netip.AddrPort
	Verdict  RootVerdict
	WasWell  bool // since this member started
}

// watchedRoot is the state of the probes of one address. The maintenance loop owns it.
type watchedRoot struct {
	OtherRoot
	key   vl1.Key
	to    origin
	token uint64

	probedMs, echoedMs int64
	loopsUntilMs       int64
	rtt                int64 // ms, smoothed
	probes             probeCounts
	sentLoop           bool // with the last probe
	answered, looped   bool // since the last probe
}

// probeCounts counts the last probes that had the same result.
type probeCounts struct{ unanswered, unrelayed, good int }

// count adds the result of a probe.
func (c *probeCounts) count(answered, relayed bool) {
	switch {
	case !answered:
		*c = probeCounts{unanswered: c.unanswered + 1, unrelayed: c.unrelayed}
	case !relayed:
		*c = probeCounts{unrelayed: c.unrelayed + 1}
	default:
		*c = probeCounts{good: c.good + 1}
	}
}

// judge returns the verdict that follows the present one. It counts probes, not time, so a member that was paused misjudges nobody.
func (c probeCounts) judge(present RootVerdict) RootVerdict {
	switch {
	case c.unanswered >= rootProbesLost:
		return RootSilent
	case c.unanswered == 0 && c.unrelayed >= rootProbesLost:
		return RootNotRelaying
	case c.good >= rootProbesKept, c.good > 0 && present == RootUnknown:
		return RootWell
	}
	return present
}

// rootEvent is a packet of another root, on its way from a worker to the maintenance loop.
type rootEvent struct {
	kind  rootEventKind
	flags byte
	token uint64
	from  netip.Addr
	atMs  int64
}

type rootEventKind uint8

const (
	rootAnswered rootEventKind = iota
	rootLooped
	rootEchoed
)

// noteRoot passes the payload of a probe or of its answer to the maintenance loop.
func (w *worker) noteRoot(kind rootEventKind, payload []byte, from origin) {
	if len(payload) != rootEchoPayload {
		return
	}
	select {
	case w.root.rootEvents <- rootEvent{kind, payload[0], binary.BigEndian.Uint64(payload[1:]), from.addr.Addr(), w.now}:
	default: // like a lost packet
	}
}

// loopBack relays the probe of another root back to it. It is then addressed to that root, so a filter there cannot cause an accusation.
func (w *worker) loopBack(b []byte, hopByte int, from origin) {
	if hopByte != headHops || b[hopByte]&7 != 0 || !w.fromRoot(from) {
		w.inc(RelayNoRoute)
		return
	}
	b[hopByte]++
	vl1.Packet(b).Source().Put(b[8:])
	w.post(from, b)
}

// rootWatch holds the probes of all other roots. The maintenance loop owns it.
type rootWatch struct {
	planet       *vl1.World // from which all was made
	all          []*watchedRoot
	accusedUntil int64 // ms
}

// watchRoots sends the probes that are due. It reports whether a root has failed at an address, or is back there.
func (w *worker) watchRoots(b *rootWatch, hasClients bool) (changed bool) {
	w.followPlanet(b)
	for range len(w.root.rootEvents) {
		if e := <-w.root.rootEvents; e.kind == rootEchoed && e.flags&flagResets != 0 {
			w.retestPeer(vl1.Address(e.token))
		} else {
			b.handle(e)
		}
	}
	for _, o := range b.all {
		if w.now-o.probedMs < rootProbeEvery {
			continue
		}
		if !hasClients {
			o.Verdict = RootUnknown
		}
		if !hasClients || w.root.fenced.Load() || w.root.isUpstreamRoot(o.Root) {
			o.probedMs, o.probes = 0, probeCounts{}
			continue
		}
		if o.probedMs != 0 {
			changed = o.conclude() || changed
		}
		w.probeRoot(o)
	}
	return changed
}

// followPlanet watches the first endpoint at each address of the other roots. A root sees to its further ports by itself.
func (w *worker) followPlanet(b *rootWatch) {
	r, planet := w.root, w.root.view.State().Planet
	if planet == nil || planet.World == b.planet {
		return
	}
	before := b.all
	b.planet, b.all = planet.World, nil
	for _, root := range planet.World.Roots {
		key, err := r.self.Agree(&root.Identity.Key)
		if err != nil || root.Identity.Address == r.self.Address {
			continue
		}
		for _, endpoint := range root.Endpoints {
			port, hasFamily := r.portFor(endpoint)
			sameAddress := func(o *watchedRoot) bool {
				return o.Root == root.Identity.Address && o.Endpoint.Addr() == endpoint.Addr()
			}
			if !hasFamily || slices.ContainsFunc(b.all, sameAddress) {
				continue
			}
			o := &watchedRoot{key: key, token: w.random.Uint64()}
			if i := slices.IndexFunc(before, sameAddress); i >= 0 {
				o = before[i]
			}
			o.Root, o.Endpoint, o.to = root.Identity.Address, endpoint, origin{addr: endpoint, port: port}
			b.all = append(b.all, o)
		}
	}
}

// isUpstreamRoot reports whether a root belongs to the upstream, to which only one member speaks.
func (r *Root) isUpstreamRoot(a vl1.Address) bool {
	u := r.upstream.Load()
	return u != nil && (*u).IsRoot(a)
}

func (b *rootWatch) handle(e rootEvent) {
	if e.kind == rootEchoed && e.flags&flagAccuses != 0 {
		b.accusedUntil = e.atMs + accusedFor
	}
	for _, o := range b.all {
		switch {
		case e.kind == rootEchoed:
			if e.flags&flagLoops != 0 && e.from == o.Endpoint.Addr() {
				o.loopsUntilMs = e.atMs + rootLoopsFor
			}
		case e.token == o.token:
			o.answered = true
			o.looped = o.looped || e.kind == rootLooped
			o.rtt += (e.atMs - o.probedMs - o.rtt) / 4
		}
	}
}

// conclude counts the last probe, and reports whether clients should choose between the roots again.
func (o *watchedRoot) conclude() (changed bool) {
	o.probes.count(o.answered, o.looped || !o.sentLoop)
	before := o.Verdict
	o.Verdict = o.probes.judge(before)
	o.WasWell = o.WasWell || o.Verdict == RootWell
	return o.Verdict != before && before != RootUnknown
}

func (w *worker) probeRoot(o *watchedRoot) {
	if !o.looped || w.now-o.echoedMs >= rootEchoEvery || o.Verdict == RootNotRelaying {
		flags := byte(flagLoops)
		if o.Verdict == RootNotRelaying {
			flags |= flagAccuses
		}
		o.echoedMs = w.now
		p := binary.BigEndian.AppendUint64(append(w.packet(o.Root, vl1.VerbEcho), flags), o.token)
		w.sealWith(o.to, &o.key, vl1.SuiteSalsa, p)
	}
	o.probedMs, o.sentLoop = w.now, w.now < o.loopsUntilMs
	o.answered, o.looped = false, false
	if o.sentLoop {
		p := binary.BigEndian.AppendUint64(append(w.packet(loopAddress, vl1.VerbNop), 0), o.token)
		w.used += len(p)
		w.post(o.to, p)
	}
}

// askOtherRootToReset has a client reset by another root, which may reach it in a family that this one does not.
func (w *worker) askOtherRootToReset(peer vl1.Address) {
	if root := w.root.sessions.get(w.around.viaRoot); root != nil {
		p := binary.BigEndian.AppendUint64(append(w.packet(root.id.Address, vl1.VerbEcho), flagResets), uint64(peer))
		w.sealWith(w.around.via, &root.key, vl1.SuiteSalsa, p)
	}
}

// nearest returns the address of another root to which packets should go, or nil if none is well. A root that has just missed a probe
// comes last. The choice changes only for a much shorter round trip, because it decides the order of packets.
func (b *rootWatch) nearest(present origin) (best *watchedRoot) {
	cost := func(o *watchedRoot) int64 {
		switch {
		case o.probes.good == 0:
			return rootLoopsFor
		case o.to == present:
			return o.rtt/2 - 1
		}
		return o.rtt
	}
	for _, o := range b.all {
		if o.Verdict == RootWell && (best == nil || cost(o) < cost(best)) {
			best = o
		}
	}
	return best
}

// OtherRoots returns the verdicts of this member on the other roots of the planet. Do not change the slice.
func (r *Root) OtherRoots() []OtherRoot { return r.around.Load().roots }

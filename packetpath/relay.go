package packetpath

import (
	"net/netip"
	"sync"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/bundle"
	"github.com/rootd/rootd/packetpath/internal/reset"
	"github.com/rootd/rootd/transport/vl1"
)

// Offsets of the byte whose low three bits are the hop count.
const (
	headHops     = 18
	fragmentHops = 15
)

// relayHead relays a packet or its first fragment, and introduces the sender and the receiver to each other.
func (w *worker) relayHead(p vl1.Packet, from origin) {
	first, mark := p.Hops() == 0, w.mark(p.Dest())
	if first {
		w.checkSender(p, from)
	}
	switch s := w.relay(p, headHops, from); {
	case s == nil || !first:
	case w.introductionDue(p.Source(), s.id.Address):
		w.introduce(p.Source(), s, from)
	case w.root.lane != nil:
		w.express(p, s, from, mark)
	}
}

// relay sends b to its destination, whose address is in bytes 8 to 12 of packets and fragments. It changes only the hop count. It returns
// the session of the destination, or nil if b was not sent, or was sent to an endpoint that only the log has.
func (w *worker) relay(b []byte, hopByte int, from origin) *session {
	r := w.root
	if b[hopByte]&7 >= maxHops { // before the increment, or 7 would become 0
		w.inc(RelayHopLimit)
		return nil
	}
	dest := vl1.AddressFrom(b[8:])
	if dest == loopAddress {
		w.loopBack(b, hopByte, from)
		return nil
	}
	if u := r.upstream.Load(); u != nil && w.relayAsMoon(*u, dest, b, hopByte, from) {
		return nil
	}
	if w.guard != nil && w.blocksRelay(b, hopByte, from) {
		return nil
	}
	s := r.sessions.get(dest)
	if m, ok := w.elsewhere(dest, s); ok {
		if w.around.hears(m) || !w.detour(b, hopByte, from, m) {
			w.relayAcross(dest, m, b, hopByte, from)
		}
		return nil
	}
	if s == nil {
		w.relayFromView(dest, b, hopByte, from)
		return nil
	}
	at := s.workingPath(w.now)
	if (at == nil || w.inDoubt(at)) && w.detour(b, hopByte, from, r.member) {
		return nil
	}
	if at == nil {
		w.forward(b, hopByte, from)
		return nil
	}
	if !w.mayRelay(b, from) || !w.mayRelayTo(s, b) {
		w.inc(RelayLimited)
		return nil
	}
	w.watchRelay(s, at)
	w.pass(b, hopByte, at.origin)
	return s
}

func (w *worker) pass(b []byte, hopByte int, to origin) {
	w.inc(Relayed)
	w.add(RelayedBytes, len(b))
	if w.watches != nil {
		w.showRelayed(b, hopByte == headHops)
	}
	b[hopByte]++ // below maxHops, so there is no carry into the flags
	w.post(to, b)
}

func (w *worker) mayRelay(b []byte, from origin) bool {
	r := w.root
	return r.limits.RelayFrom == 0 || r.sources.Take(from.addr, w.now, len(b)) || w.limitedAt(LimitRelayFrom, from)
}

func (w *worker) mayRelayTo(s *session, b []byte) bool {
	limit := w.relayRate(s.id.Address)
	if limit == 0 {
		s.relay.touch(w.now) // for Root.Relaying
		return true
	}
	burst := max(int(limit), len(b)) // a low rate lets large packets through, too, but fewer
	return s.relay.Take(w.now, len(b), limit, burst) || w.limitedPeer(LimitRelayTo, s.id.Address)
}

// relayAcross sends a packet to the member that has its receiver. Only that member counts the hop.
func (w *worker) relayAcross(dest vl1.Address, to table.MemberID, b []byte, hopByte int, from origin) {
	if !w.mayRelay(b, from) {
		w.inc(RelayLimited)
		return
	}
	if w.handOver(to, dest, b) && hopByte == headHops && b[hopByte]&7 == 0 && w.introductionDue(vl1.Packet(b).Source(), dest) {
		w.introduceAcross(vl1.Packet(b).Source(), dest, to, from)
	}
}

// relayFromView relays to the endpoint in the log, if the receiver has sent nothing since this member started. So traffic continues after a
// restart. A detour is safer, because the receiver's NAT may have closed meanwhile.
func (w *worker) relayFromView(dest vl1.Address, b []byte, hopByte int, from origin) {
	r := w.root
	if w.detour(b, hopByte, from, r.member) {
		return
	}
	var words table.Words
	if !r.view.PeerHot(dest, &words) || r.upstreamOf(dest) != nil {
		w.forward(b, hopByte, from)
		return
	}
	for _, v6 := range [2]bool{false, true} {
		to := words.Endpoint(v6)
		port, ok := r.portFor(to)
		// Any epoch of this member counts, because the peer does not notice a restart.
		if member, _ := words.Attached(v6); !ok || member != r.member {
			continue
		}
		if !w.mayRelay(b, from) {
			w.inc(RelayLimited)
			return
		}
		w.pass(b, hopByte, origin{addr: to, port: port})
		return
	}
	w.forward(b, hopByte, from)
}

// forward passes a datagram whose destination the cluster does not reach to a foreign root, if the upstream forwards. The datagram must
// come straight from a confirmed path of a client, so nothing from upstream returns there.
func (w *worker) forward(b []byte, hopByte int, from origin) {
	r, dest := w.root, vl1.AddressFrom(b[8:])
	u := r.upstream.Load()
	if u == nil || !(*u).Forwards() || b[hopByte]&7 != 0 || !from.addr.IsValid() || r.hasOwnPlanet(dest) && !(*u).Has(dest) {
		w.inc(RelayNoRoute)
		return
	}
	sender := r.access.senders.of(from.addr) // only the first fragment names its sender
	if hopByte == headHops {
		sender = vl1.Packet(b).Source()
	}
	s := r.sessions.get(sender)
	if s == nil || !s.confirmedAt(from) || (*u).IsRoot(sender) {
		w.inc(RelayNoRoute)
		return
	}
	r.access.senders.note(from.addr, sender)
	if !w.mayRelay(b, from) || !w.mayRelayTo(s, b) { // the destination has no session, so the limit of the sender applies
		w.inc(RelayLimited)
		return
	}
	if to, ok := (*u).Forward(Wire{w}, len(b)); ok {
		w.pass(b, hopByte, to.o)
	} else {
		w.inc(RelayNoRoute)
	}
}

// hasOwnPlanet reports whether the log knows a peer with the root's planet. If it is offline, no other root has it either.
func (r *Root) hasOwnPlanet(peer vl1.Address) bool {
	var words table.Words
	return r.view.State().PeerSteered(peer, &words) && words.Planet() != 0
}

// introduce sends the sender and the receiver of a relayed packet the endpoint of the other, so that they find a direct path.
func (w *worker) introduce(source vl1.Address, d *session, from origin) {
	s := w.mayIntroduce(source, d.id.Address, from)
	if s == nil || s == d || w.meet(s, d.id.Address, from) {
		return
	}
	d.addPartner(source)
	met := w.introduceOn(s, d, live(&s.v4, w.now), live(&d.v4, w.now))
	met = w.introduceOn(s, d, live(&s.v6, w.now), live(&d.v6, w.now)) || met
	if met {
		w.inc(Introductions)
	}
}

// introductionDue reports whether the introduction of two peers is due.
func (w *worker) introductionDue(source, dest vl1.Address) bool {
	interval := w.root.limits.IntroductionInterval.Milliseconds()
	return interval != 0 && w.root.pairs.Stale(source, dest, w.now, interval)
}

// mayIntroduce returns the session of the sender of a relayed packet if it may be introduced now. The packet must come from a confirmed path
// of the sender, because a source address alone proves nothing.
func (w *worker) mayIntroduce(source, dest vl1.Address, from origin) *session {
	r := w.root
	interval := r.limits.IntroductionInterval.Milliseconds()
	s := r.sessions.get(source)
	if s == nil {
		return nil
	}
	at := s.bestFor(from.addr.Addr()).Load()
	if at == nil || at.addr.Addr() != from.addr.Addr() {
		return nil
	}
	w.noticeRelay(s, dest)
	if at.addr != from.addr || !r.pairs.Due(source, dest, w.now, interval) {
		return nil
	}
	at.kept.set(w.now)
	if !s.introductions.Take(w.now, 1, r.limits.IntroductionRate, r.limits.IntroductionBurst) {
		w.inc(IntroductionsLimited)
		w.limitedPeer(LimitIntroductions, source)
		return nil
	}
	return s
}

// introduceOn introduces s and d in one address family. Each gets the packet on its path of that family, because it will use that socket.
// The order is random, because NATs differ in which order works.
func (w *worker) introduceOn(s, d *session, sp, dp *path) bool {
	if sp == nil || dp == nil || sp.tcp || dp.tcp || sp.addr == dp.addr {
		return false
	}
	if w.random.Uint64()&1 == 0 {
		s, d, sp, dp = d, s, dp, sp
	}
	w.rendezvous(s, sp, d.id.Address, dp.addr)
	w.rendezvous(d, dp, s.id.Address, sp.addr)
	return true
}

// rendezvous sends a peer the endpoint of another one. A private endpoint is useful only to a peer that has a private address, too.
func (w *worker) rendezvous(to *session, at *path, about vl1.Address, where netip.AddrPort) {
	if scope := vl1.ScopeOf(where.Addr()); scope != vl1.ScopeGlobal && scope != vl1.ScopeOf(at.addr.Addr()) {
		return
	}
	p := vl1.AppendRendezvous(w.packet(to.id.Address, vl1.VerbRendezvous), vl1.Rendezvous{Peer: about, Endpoint: where})
	if at.unanswered() || w.root.isClosedFor(at) { // a direct packet would bring the client back to a path that only receives
		p.SetHops(1)
	}
	w.seal(at.origin, to, p)
}

// LinkSender sends packets and short messages to other members. One goroutine owns it. They may be buffered until Flush, and may get lost.
type LinkSender interface {
	// Send sends a datagram for a peer of that member. It does not retain the datagram.
	Send(member uint16, peer uint64, datagram []byte) error
	// Notify sends a message of one of the kinds below.
	Notify(member uint16, kind byte, body []byte) error
	Flush()
}

// Messages between members. Addresses have 5 bytes, and endpoints have 7 or 19, encoded as in VL1. A family is one byte, 4 or 6.
//
//	introduce  flags 1 (1: introduce back, 2: about has roamed) | to 5 | about 5 | endpoint of about
//	like       peer 5 | groups, each network 8, MAC 6, ADI 4
//	gather     asker 5 | packet ID of its request 8 | group 18 | limit 2
//	gathered   asker 5 | packet ID 8 | group 18 | total 4 | members, 5 each
//	claim      peer 5 | family: this member hears your peer; release it if you do not
//	release    peer 5 | family: the answer to claim and kept
//	probe      peer 5 | family: probe this peer once; it will contact you (measure.go)
//	ready      peer 5 | family: the answer to probe
//	arrived    peer 5 | family: the peer that you sent is here
//	kept       peer 5 | family: your peer keeps a path to this member; release it if it keeps none to you
//	standby    peer 5 | family: you are the standby of my peer; the answer is ready if the NAT is not open
//	follow     peer 5 | family: this member has this family of the peer; check whether the other one should follow
//	main       peer 5 | endpoint where the member that sent the peer used to reach it | ms since its regular HELLO 4, from feature level 6 on
//	standby ready, standby ended
//	           peer 5 | family: this member reaches your peer as its standby, or no longer does; from feature level 7 on
//	standby dismissed
//	           peer 5 | family: my peer needs no standby; from feature level 7 on
//	bundle     several of these messages, see package bundle; from feature level 7 on
//	again      peer 5 | family: like standby, but the peer has roamed; the answer is always ready
//	partners   peer 5 | partners, 5 each
//	wanted     peer 5 | family: your peer has come here by itself; the answers are partners and direct
//	direct     peer 5 | its endpoints before it came through the TCP relay of another root
//	upstream   see [Upstream.FromMember]
//	knock      peer 5 | family: this member has lost the peer; reset it on your path, or on that of its standby; below feature level 7
//	check      peer 5 | family: the peer uses its other family, which is here; test this one
//	retest     peer 5 | family: your peer may have a dead path; below feature level 7
//	signs      see [reset.Outbox]: these take the place of knock and retest
//	receipt    the answer
//	predict    see [nat.Message]
//	doubted    addresses of another root that miss the probes of this member (otherroots_witnesses.go)
//	reached    the answer: those of them that this member reaches
//	sample     peer 5 | family | round trip in ms 2: the result of a probe; from feature level 6 on
const (
	kindIntroduce  byte = 1
	kindLike       byte = 2
	kindGather     byte = 3
	kindGathered   byte = 4
	kindClaim      byte = 5
	kindRelease    byte = 6
	kindArrived    byte = 7
	kindMain       byte = 8
	kindProbe      byte = 9
	kindProbeReady byte = 10
	kindKept       byte = 11
	kindFollow     byte = 12
	kindStandby    byte = 13

	kindStandbyAgain   byte = 14
	kindPartners       byte = 15
	kindUpstream       byte = 16
	kindKnock          byte = 17
	kindCheck          byte = 18
	kindRetest         byte = 19
	kindPredict        byte = 20
	kindRootDoubted    byte = 21
	kindRootReached    byte = 22
	kindSigns          byte = 23
	kindSignsReceipt   byte = 24
	kindStandbyReady   byte = 25
	kindStandbyEnded   byte = 26
	kindBundle         byte = 27
	kindPartnersWanted byte = 28
	kindDirectPaths    byte = 29
	kindSample         byte = 30

	kindStandbyDismissed byte = 31
)

// Flags of kindIntroduce.
const (
	introduceBack   = 1
	introduceRoamed = 2
)

// peerFamily is one address family of a peer. Most messages between members are about one.
type peerFamily struct {
	peer vl1.Address
	v6   bool
}

func (s *session) familyOf(at *path) peerFamily {
	return peerFamily{s.id.Address, !at.addr.Addr().Is4()}
}

func (f peerFamily) appendTo(b []byte) []byte {
	if f.v6 {
		return append(f.peer.Append(b), 6)
	}
	return append(f.peer.Append(b), 4)
}

// Receiver handles what other members send. Any goroutine may call it, between Begin and End.
type Receiver struct {
	mu sync.Mutex // locked from Begin to End
	w  *worker
}

// NewReceiver returns a receiver.
func (r *Root) NewReceiver() *Receiver { return &Receiver{w: r.newWorker(0)} }

// Begin starts a batch.
func (c *Receiver) Begin() {
	c.mu.Lock()
	c.w.begin()
}

// End sends the answers of the batch. After it, the datagrams given to Deliver may be reused.
func (c *Receiver) End() {
	c.w.end()
	c.mu.Unlock()
}

// Deliver sends a datagram to a peer that is attached here, and counts the hop. If the peer is not here, the datagram may take a detour.
// Datagrams for peer 0 go to the services.
func (c *Receiver) Deliver(peer vl1.Address, b []byte) {
	w := c.w
	w.inc(LinkReceived)
	if peer == 0 && w.root.services != nil && !w.root.fenced.Load() {
		w.root.services.FromMember(b)
		return
	}
	if w.root.fenced.Load() || len(b) < vl1.MinDatagram || vl1.AddressFrom(b[8:]) != peer {
		w.inc(LinkNoRoute)
		return
	}
	hopByte := headHops
	if vl1.IsFragment(b) {
		hopByte = fragmentHops
	} else if len(b) < vl1.HeaderLen {
		w.inc(LinkNoRoute)
		return
	}
	if b[hopByte]&7 >= maxHops {
		w.inc(RelayHopLimit)
		return
	}
	if u := w.root.upstreamOf(peer); u != nil {
		u.Deliver(Wire{w}, peer, b)
		return
	}
	var at *path
	s := w.root.sessions.get(peer)
	if s != nil {
		at = s.workingPath(w.now)
	}
	switch {
	case at == nil:
		w.relayFromView(peer, b, hopByte, origin{})
	case w.inDoubt(at) && w.detour(b, hopByte, origin{}, w.root.member):
	case !w.mayRelayTo(s, b):
		w.inc(RelayLimited)
	default:
		w.watchRelay(s, at)
		w.pass(b, hopByte, at.origin)
	}
}

// Message handles a message of another member. It drops an unknown or malformed one, which may come from a newer version.
func (c *Receiver) Message(from uint16, kind byte, body []byte) {
	if kind != kindBundle {
		c.w.handleMessage(table.MemberID(from), kind, body)
		return
	}
	for kind, body := range bundle.Messages(body) {
		c.w.handleMessage(table.MemberID(from), kind, body)
	}
}

func (w *worker) handleMessage(member table.MemberID, kind byte, body []byte) {
	w.inc(LinkMessages)
	if w.root.fenced.Load() {
		return
	}
	if kind >= kindClaim && kind < kindStandby && len(body) >= vl1.AddressLen {
		w.revoke(vl1.AddressFrom(body)) // the peer may be on the way to another member
	}
	switch kind {
	case kindIntroduce:
		w.introducedByMember(member, body)
	case kindLike:
		w.likedAtMember(body)
	case kindGather:
		w.gatherForMember(member, body)
	case kindGathered:
		w.gatheredAtMember(body)
	case kindMain:
		w.mainPath(body)
	case kindPartners:
		w.partnersFromMember(body)
	case kindDirectPaths:
		w.directPathsFromMember(body)
	case kindSigns:
		w.signsFromMember(member, body)
	case kindSignsReceipt:
		w.root.signsOut.Confirm(member, body)
	case kindPredict:
		w.predictionFromMember(body)
	case kindRootDoubted, kindRootReached:
		w.queueRootMessage(member, kind, body)
	case kindSample:
		w.sampleFromMember(member, body)
	case kindUpstream:
		if u := w.root.upstream.Load(); u != nil {
			(*u).FromMember(member, body)
		}
	default:
		if len(body) == vl1.AddressLen+1 {
			w.messageAbout(member, kind, peerFamily{vl1.AddressFrom(body), body[vl1.AddressLen] != 4})
		}
	}
}

// messageAbout handles the messages that consist of a peer and a family.
func (w *worker) messageAbout(from table.MemberID, kind byte, f peerFamily) {
	switch kind {
	case kindClaim, kindKept:
		w.claimedByMember(from, f, kind == kindKept)
	case kindRelease:
		w.releasedByMember(f)
	case kindArrived:
		w.sentTo(from, f)
	case kindFollow:
		if s := w.root.sessions.get(f.peer); s != nil {
			w.await(s)
		}
	case kindProbe:
		w.probeForMember(from, f)
	case kindProbeReady:
		w.readyAtMember(from, f)
	case kindStandby, kindStandbyAgain:
		w.becomeStandby(from, f, kind == kindStandbyAgain)
	case kindStandbyReady, kindStandbyEnded:
		w.noteStandby(from, f.peer, kind == kindStandbyReady)
	case kindStandbyDismissed:
		w.standbyDismissed(f.peer)
	case kindPartnersWanted:
		if s := w.root.sessions.get(f.peer); s != nil {
			w.sendPartners(from, s)
			w.sendDirectPaths(from, s)
		}
	case kindKnock:
		w.takeSign(reset.Sign{Device: f.peer, Reason: reset.PathBroken, IsIPv6: f.v6})
	case kindCheck:
		if s := w.root.sessions.get(f.peer); s != nil {
			w.request(request{s: s, v6: f.v6})
		}
	case kindRetest:
		w.takeSign(reset.Sign{Device: f.peer, Reason: reset.PassedOn})
	}
}

// elsewhere returns the member that has the peer in the log, if that is another one. If the peer answered here after the log last saw it,
// it has just arrived, and the log will show that soon.
func (w *worker) elsewhere(peer vl1.Address, s *session) (table.MemberID, bool) {
	r := w.root
	state := r.view.State()
	if r.link == nil || len(state.Members) < 2 {
		return 0, false
	}
	var words table.Words
	if !r.view.PeerHot(peer, &words) {
		return 0, false
	}
	v4, ok4 := state.AttachedIn(&words, false)
	v6, ok6 := state.AttachedIn(&words, true)
	if s != nil {
		if at := s.route(w.now); at != nil {
			here := ok4 && v4 == r.member || ok6 && v6 == r.member
			if here || s.answered(at, w.seenMillis(words.LastSeen()), w.now) {
				return 0, false
			}
			// A member that is cut off cannot tell the log that the keepalives come here.
			isCutOff := (!ok4 || !w.around.hears(v4)) && (!ok6 || !w.around.hears(v6))
			if isCutOff && s.relaysHere(w.now) && !s.leaves(at, w.now) {
				return 0, false
			}
		}
	}
	switch {
	case ok4 && v4 != r.member:
		return v4, true
	case ok6 && v6 != r.member:
		return v6, true
	}
	return 0, false
}

// seenMillis converts the LastSeen of a record from the cluster's date to the worker's clock.
func (w *worker) seenMillis(lastSeen uint32) int64 {
	age := w.root.view.Clock().Now().UnixMilli() - (table.Epoch.UnixMilli() + int64(lastSeen)*1000)
	return w.now - age
}

// handOver sends a datagram to the member that has its receiver.
func (w *worker) handOver(to table.MemberID, peer vl1.Address, b []byte) bool {
	if w.link.Send(uint16(to), uint64(peer), b) != nil {
		w.inc(LinkFailed)
		return false
	}
	w.inc(LinkSent)
	return true
}

// introduceAcross introduces a peer of this member to one of another member. Each member sends the packet to its own peer, because only
// that member gets through the NAT of the peer. The other member answers with the endpoint of its peer.
func (w *worker) introduceAcross(source, dest vl1.Address, at table.MemberID, from origin) {
	s := w.mayIntroduce(source, dest, from)
	if s == nil || w.meet(s, dest, from) {
		return
	}
	for _, p := range [2]*path{live(&s.v4, w.now), live(&s.v6, w.now)} {
		if p != nil && !p.tcp {
			w.notifyIntroduce(at, introduceBack, dest, source, p.addr)
		}
	}
	w.inc(Introductions)
}

func (w *worker) notifyIntroduce(member table.MemberID, flags byte, to, about vl1.Address, where netip.AddrPort) {
	var space [32]byte
	b := append(space[:0], flags)
	b = about.Append(to.Append(b))
	w.notify(member, kindIntroduce, vl1.AppendEndpoint(b, where))
}

func (w *worker) notify(member table.MemberID, kind byte, body []byte) {
	if w.link == nil || w.link.Notify(uint16(member), kind, body) != nil {
		w.inc(LinkFailed)
	}
}

func (w *worker) notifyAbout(member table.MemberID, kind byte, f peerFamily) {
	w.notify(member, kind, f.appendTo(w.message[:0]))
}

func (w *worker) introducedByMember(from table.MemberID, b []byte) {
	if len(b) < 1+2*vl1.AddressLen {
		return
	}
	to, about := vl1.AddressFrom(b[1:]), vl1.AddressFrom(b[6:])
	where, _, err := vl1.DecodeEndpoint(b[11:])
	s := w.root.sessions.get(to)
	if err != nil || !where.IsValid() || s == nil {
		return
	}
	if b[0]&introduceRoamed != 0 {
		w.queueRoamedPartner(roamedPartner{of: s, partner: about, where: where, member: from})
		return
	}
	p := live(s.bestFor(where.Addr()), w.now)
	if p == nil || p.tcp {
		return
	}
	w.rendezvous(s, p, about, where)
	s.addPartner(about)
	if b[0]&introduceBack != 0 {
		w.notifyIntroduce(from, 0, about, to, p.addr)
	} else {
		s.partnersOrNew().introduced(about)
	}
}

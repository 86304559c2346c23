package packetpath

import (
	"sync"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/bundle"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/otherroots"
	"github.com/rootd/rootd/packetpath/internal/recovery"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/timing"
	"github.com/rootd/rootd/transport/vl1"
)

// Offsets of the byte whose low three bits are the hop count.
const (
	headHops     = 18
	fragmentHops = 15
)

// relayHead relays a packet or its first fragment, and introduces the sender and the receiver to each other.
func (w *worker) relayHead(p vl1.Packet, from session.Origin) {
	first, mark := p.Hops() == 0, w.mark(p.Dest())
	if first {
		w.checkSender(p, from)
	}
	switch s := w.relay(p, headHops, from); {
	case s == nil || !first:
	case w.introductionDue(p.Source(), s.ID.Address):
		w.introduce(p.Source(), s, from)
	case w.Lane != nil:
		w.express(p, s, from, mark)
	}
}

// relay sends b to its destination, whose address is in bytes 8 to 12 of packets and fragments. It changes only the hop count. It returns
// the session of the destination, or nil if b was not sent, or was sent to an endpoint that only the log has.
func (w *worker) relay(b []byte, hopByte int, from session.Origin) *session.Session {
	if b[hopByte]&7 >= core.MaxHops { // before the increment, or 7 would become 0
		w.Inc(RelayHopLimit)
		return nil
	}
	dest := vl1.AddressFrom(b[8:])
	if dest == otherroots.LoopAddress {
		w.loopBack(b, hopByte, from)
		return nil
	}
	if u := w.root.upstream.Load(); u != nil {
		if w.relayBetweenPlanets(dest, b, hopByte, from) || w.relayAsMoon(*u, dest, b, hopByte, from) {
			return nil
		}
	}
	return w.relayToPeer(dest, b, hopByte, from)
}

// relayToPeer is [worker.relay] for a destination on the root's own planet, or an unknown one.
func (w *worker) relayToPeer(dest vl1.Address, b []byte, hopByte int, from session.Origin) *session.Session {
	if w.Guard != nil && w.blocksRelay(b, hopByte, from) {
		return nil
	}
	s := w.Sessions.Get(dest)
	if m, ok := w.Elsewhere(dest, s); ok {
		if w.Around.Hears(m) || !w.detour(b, hopByte, from, m) {
			w.relayAcross(dest, m, b, hopByte, from)
		}
		return nil
	}
	if s == nil {
		w.relayFromView(dest, b, hopByte, from)
		return nil
	}
	at := s.WorkingPath(w.Now)
	if (at == nil || w.inDoubt(at)) && w.detour(b, hopByte, from, w.Member) {
		return nil
	}
	if at == nil {
		w.forward(b, hopByte, from)
		return nil
	}
	if !w.mayRelay(b, from) || !w.mayRelayTo(s, b) {
		w.Inc(RelayLimited)
		return nil
	}
	w.watchRelay(s, at)
	w.pass(b, hopByte, at.Origin)
	return s
}

func (w *worker) pass(b []byte, hopByte int, to session.Origin) {
	b[hopByte]++ // below core.MaxHops, so there is no carry into the flags
	w.post(b, hopByte, to)
}

// post is like [worker.pass], but leaves the hop count as it is.
func (w *worker) post(b []byte, hopByte int, to session.Origin) {
	w.Inc(Relayed)
	w.Add(RelayedBytes, len(b))
	if w.watches != nil {
		w.showRelayed(b, hopByte == headHops)
	}
	w.Post(to, b)
}

func (w *worker) mayRelay(b []byte, from session.Origin) bool {
	r := w.root
	return w.Limits.RelayFrom == 0 || r.sources.Take(from.Addr, w.Now, len(b)) || w.LimitedAt(LimitRelayFrom, from)
}

func (w *worker) mayRelayTo(s *session.Session, b []byte) bool {
	return w.takeRelayBudget(&s.Relay, s.ID.Address, b)
}

// takeRelayBudget applies the limit of the bytes that are relayed for a device.
func (w *worker) takeRelayBudget(budget *Bucket, device vl1.Address, b []byte) bool {
	limit := w.relayRate(device)
	if limit == 0 {
		budget.Touch(w.Now) // for Root.Relaying
		return true
	}
	burst := max(int(limit), len(b)) // a low rate lets large packets through, too, but fewer
	return budget.Take(w.Now, len(b), limit, burst) || w.LimitedPeer(LimitRelayTo, device)
}

// relayAcross sends a packet to the member that has its receiver. Only that member counts the hop.
func (w *worker) relayAcross(dest vl1.Address, to table.MemberID, b []byte, hopByte int, from session.Origin) {
	if !w.mayRelay(b, from) {
		w.Inc(RelayLimited)
		return
	}
	if w.handOver(to, dest, b) && hopByte == headHops && b[hopByte]&7 == 0 && w.introductionDue(vl1.Packet(b).Source(), dest) {
		w.introduceAcross(vl1.Packet(b).Source(), dest, to, from)
	}
}

// relayFromView relays to the endpoint in the log, if the receiver has sent nothing since this member started. So traffic continues after a
// restart. A detour is safer, because the receiver's NAT may have closed meanwhile.
func (w *worker) relayFromView(dest vl1.Address, b []byte, hopByte int, from session.Origin) {
	r := w.root
	if w.detour(b, hopByte, from, w.Member) {
		return
	}
	var words table.Words
	if !w.View.PeerHot(dest, &words) || r.upstreamOf(dest) != nil {
		w.forward(b, hopByte, from)
		return
	}
	for _, v6 := range [2]bool{false, true} {
		to := words.Endpoint(v6)
		port, ok := w.PortFor(to)
		// Any epoch of this member counts, because the peer does not notice a restart.
		if member, _ := words.Attached(v6); !ok || member != w.Member {
			continue
		}
		if !w.mayRelay(b, from) {
			w.Inc(RelayLimited)
			return
		}
		w.pass(b, hopByte, session.Origin{Addr: to, Port: port})
		return
	}
	w.forward(b, hopByte, from)
}

// forward passes a datagram whose destination the cluster does not reach to a foreign root, if the upstream forwards. The datagram must
// come straight from a confirmed path of a client, so nothing from upstream returns there.
func (w *worker) forward(b []byte, hopByte int, from session.Origin) {
	r, dest := w.root, vl1.AddressFrom(b[8:])
	u := r.upstream.Load()
	if u == nil || !(*u).Forwards() || b[hopByte]&7 != 0 || !from.Addr.IsValid() || r.hasOwnPlanet(dest) && !(*u).Has(dest) {
		w.Inc(RelayNoRoute)
		return
	}
	sender := r.access.senders.of(from.Addr) // only the first fragment names its sender
	if hopByte == headHops {
		sender = vl1.Packet(b).Source()
	}
	s := w.Sessions.Get(sender)
	if s == nil || !s.ConfirmedAt(from) || (*u).IsRoot(sender) {
		w.Inc(RelayNoRoute)
		return
	}
	r.access.senders.note(from.Addr, sender)
	if !w.mayRelay(b, from) || !w.mayRelayTo(s, b) { // the destination has no session, so the limit of the sender applies
		w.Inc(RelayLimited)
		return
	}
	if to, ok := (*u).Forward(Wire{w}, len(b)); ok {
		w.pass(b, hopByte, to.o)
	} else {
		w.Inc(RelayNoRoute)
	}
}

// hasOwnPlanet reports whether the log knows a peer with the root's planet. If it is offline, no other root has it either.
func (r *Root) hasOwnPlanet(peer vl1.Address) bool {
	var words table.Words
	return r.shared.View.State().PeerSteered(peer, &words) && words.Planet() != 0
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
	w.Inc(LinkReceived)
	if peer == 0 && w.root.services != nil && !w.Fenced.Load() {
		w.root.services.FromMember(b)
		return
	}
	if w.Fenced.Load() || len(b) < vl1.MinDatagram || vl1.AddressFrom(b[8:]) != peer {
		w.Inc(LinkNoRoute)
		return
	}
	hopByte := headHops
	if vl1.IsFragment(b) {
		hopByte = fragmentHops
	} else if len(b) < vl1.HeaderLen {
		w.Inc(LinkNoRoute)
		return
	}
	if b[hopByte]&7 >= core.MaxHops {
		w.Inc(RelayHopLimit)
		return
	}
	if u := w.root.upstreamOf(peer); u != nil {
		if !w.deliverToPhone(b, hopByte) {
			u.Deliver(Wire{w}, peer, b)
		}
		return
	}
	var at *session.Path
	s := w.Sessions.Get(peer)
	if s != nil {
		at = s.WorkingPath(w.Now)
	}
	switch {
	case at == nil:
		w.relayFromView(peer, b, hopByte, session.Origin{})
	case w.inDoubt(at) && w.detour(b, hopByte, session.Origin{}, w.Member): // the detour has sent it
	case !w.mayRelayTo(s, b):
		w.Inc(RelayLimited)
	default:
		w.watchRelay(s, at)
		w.pass(b, hopByte, at.Origin)
	}
}

// Message handles a message of another member. It drops an unknown or malformed one, which may come from a newer version.
func (c *Receiver) Message(from uint16, kind byte, body []byte) {
	if kind != core.KindBundle {
		c.w.handleMessage(table.MemberID(from), kind, body)
		return
	}
	for kind, body := range bundle.Messages(body) {
		c.w.handleMessage(table.MemberID(from), kind, body)
	}
}

func (w *worker) handleMessage(member table.MemberID, kind byte, body []byte) {
	w.Inc(LinkMessages)
	if w.Fenced.Load() {
		return
	}
	if kind >= core.KindClaim && kind < core.KindStandby && len(body) >= vl1.AddressLen {
		w.Revoke(vl1.AddressFrom(body)) // the peer may be on the way to another member
	}
	switch kind {
	case core.KindIntroduce:
		w.introducedByMember(member, body)
	case core.KindLike:
		w.groups.LikedAtMember(body)
	case core.KindGather:
		w.groups.GatherForMember(member, body)
	case core.KindGathered:
		w.gatheredAtMember(body)
	case core.KindCall:
		w.call(body)
	case core.KindMain:
		w.handoffs.MainPath(body)
	case core.KindPartners:
		w.partnersFromMember(body)
	case core.KindHelloAge:
		w.standbys.TakeHelloAge(body)
	case core.KindDirectPaths:
		w.directPathsFromMember(body)
	case core.KindSigns:
		w.repairs.TakeSigns(member, body)
	case core.KindSignsReceipt:
		w.repairs.TakeReceipt(member, body)
	case core.KindPredict:
		w.root.predictor.PredictionFromMember(w.Worker, body)
	case core.KindRootDoubted, core.KindRootReached:
		w.roots.QueueMessage(member, kind, body)
	case core.KindSample:
		w.handoffs.SampleFromMember(member, body)
	case core.KindUpstream:
		if u := w.root.upstream.Load(); u != nil {
			(*u).FromMember(member, body)
		}
	default:
		if len(body) == vl1.AddressLen+1 {
			w.messageAbout(member, kind, session.PeerFamily{Peer: vl1.AddressFrom(body), V6: body[vl1.AddressLen] != 4})
		}
	}
}

// messageAbout handles the messages that consist of a peer and a family.
func (w *worker) messageAbout(from table.MemberID, kind byte, f session.PeerFamily) {
	switch kind {
	case core.KindClaim, core.KindKept:
		w.handoffs.ClaimedByMember(from, f, kind == core.KindKept)
	case core.KindRelease:
		w.handoffs.ReleasedByMember(f)
	case core.KindArrived:
		w.handoffs.SentTo(from, f)
	case core.KindFollow:
		if s := w.Sessions.Get(f.Peer); s != nil {
			w.handoffs.Await(s)
		}
	case core.KindProbe:
		w.handoffs.ProbeForMember(from, f)
	case core.KindProbeReady:
		w.handoffs.ReadyAtMember(from, f)
	case core.KindStandby, core.KindStandbyAgain, core.KindStandbyLongPause:
		w.standbys.Become(from, f, kind)
	case core.KindStandbyReady, core.KindStandbyEnded:
		w.standbys.Note(from, f.Peer, kind == core.KindStandbyReady)

	case core.KindPartnersWanted, core.KindTurned:
		if s := w.Sessions.Get(f.Peer); s != nil {
			w.SendPartners(from, s)
			w.sendDirectPaths(from, s)
			if kind == core.KindPartnersWanted {
				w.repairs.NoteLeft(s, f.V6)
			} else {
				w.SendHelloAge(from, s)
			}
		}
	case core.KindKnock:
		w.repairs.TakeSign(recovery.Sign{Device: f.Peer, Reason: recovery.PathBroken, IsIPv6: f.V6})
	case core.KindCheck:
		if s := w.Sessions.Get(f.Peer); s != nil {
			w.repairs.DoubtIfIdle(s, f.V6)
		}
	case core.KindRetest:
		w.repairs.TakeSign(recovery.Sign{Device: f.Peer, Reason: recovery.HubChanged, IsPassedOn: true})
	}
}

// handOver sends a datagram to the member that has its receiver.
func (w *worker) handOver(to table.MemberID, peer vl1.Address, b []byte) bool {
	if w.Link.Send(uint16(to), uint64(peer), b) != nil {
		w.Inc(LinkFailed)
		return false
	}
	w.Inc(LinkSent)
	return true
}

// loopBack relays the probe of another root back to it. It is then addressed to that root, so a filter there cannot cause an accusation.
func (w *worker) loopBack(b []byte, hopByte int, from session.Origin) {
	if hopByte != headHops || b[hopByte]&7 != 0 || !w.FromRoot(from) {
		w.Inc(RelayNoRoute)
		return
	}
	if len(b) >= vl1.HeaderLen {
		w.roots.Note(otherroots.RootAskedLoop, vl1.Packet(b).Payload(), from)
	}
	b[hopByte]++
	vl1.Packet(b).Source().Put(b[8:])
	w.Post(from, b)
}

const (
	senderIdle     = 2_000 // ms without a relay after which an endpoint counts as new
	askSenderEvery = 200   // ms between two requests to endpoints of one peer
)

// checkSender finds a peer that roams by its relayed packets, which may come seconds before its next packet to the root. They prove
// nothing, because the root cannot check their MAC. So the endpoint only gets a request that is not larger, and the answer adds the path.
// The request is a WHOIS: after an ECHO, the client would drop the ECHO that confirms the path.
func (w *worker) checkSender(p vl1.Packet, from session.Origin) {
	r := w.root
	relayed := r.sources.Bucket(from.Addr)
	if relayed.IdleFor(w.Now) < senderIdle || from.TCP {
		return
	}
	relayed.Touch(w.Now)
	s := w.Sessions.Get(p.Source())
	if s == nil {
		return
	}
	at := s.BestFor(from.Addr.Addr()).Load()
	if at == nil || at.Addr == from.Addr || !w.Pairs.Due(s.ID.Address, s.ID.Address, w.Now, askSenderEvery) {
		return
	}
	if known := s.Find(from); known != nil && known.Confirmed.Load() {
		return
	}
	w.Budget = len(p)
	if w.Answer(from, s, vl1.AppendWhois(w.Packet(s.ID.Address, vl1.VerbWhois), w.Self.Address)) {
		w.Inc(Challenges)
	}
}

// watchRelay has a path tested on which a packet is about to be relayed, if the client has been silent there for longer than a keepalive.
func (w *worker) watchRelay(s *session.Session, at *session.Path) {
	if w.Now-at.Heard.Load() > timing.KeepaliveOverdue {
		w.repairs.Doubt(s, at)
	}
}

package world

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
)

// rootKind is one of the two programs that serve as roots elsewhere.
type rootKind string

const (
	// zerotierOne keeps several paths to a peer, and learns each only after the peer has answered its HELLO there.
	zerotierOne rootKind = "zerotier-one"
	// standAlone keeps the endpoint of the last packet that was addressed to it, and attaches its planet to every answer.
	standAlone rootKind = "stand-alone"
)

// foreignRoot is the model of somebody else's root.
type foreignRoot struct {
	kind  rootKind
	id    *vl1.SecretIdentity
	at    netip.AddrPort
	place place

	mu          sync.Mutex // guards what follows
	out         udp.Sender
	planet      *vl1.World
	peers       map[vl1.Address]*foreignPeer
	introduced  map[[2]vl1.Address]time.Time
	validatedAt map[netip.Addr]time.Time
	received    []received
	collides    vl1.Address                                                   // it knows this address with another key
	lies        func(question uint64, id vl1.Identity) (uint64, vl1.Identity) // changes the answers to WHOIS; may be nil
	relays      func(datagram []byte) bool                                    // decides whether it passes one on; nil: all
}

type foreignPeer struct {
	id      vl1.Identity
	key     vl1.Key
	paths   []*foreignPath
	helloAt time.Time
}

type foreignPath struct {
	at      netip.AddrPort
	heard   time.Time // anything
	proved  time.Time // an authentic packet
	latency time.Duration
}

// received is a datagram that a foreign root has got.
type received struct {
	when         time.Time
	from         netip.AddrPort
	source, dest vl1.Address // the source of a fragment is 0
	verb         vl1.Verb    // if it was for the root
	size         int
}

// foreignRoot starts a root in a city. It needs a planet before its first packet.
func (w *world) foreignRoot(kind rootKind, id *vl1.SecretIdentity, at netip.AddrPort, city int) *foreignRoot {
	w.Helper()
	conn, err := w.udp.Listen(at, udp.Options{})
	if err != nil {
		w.Fatal(err)
	}
	r := &foreignRoot{
		kind: kind, id: id, at: at, place: w.place(city, false, at.Addr()), out: conn.NewSender(1),
		peers: map[vl1.Address]*foreignPeer{}, introduced: map[[2]vl1.Address]time.Time{}, validatedAt: map[netip.Addr]time.Time{},
	}
	w.closers = append(w.closers, func() { _ = conn.Close() })
	w.ending.Go(func() {
		batch := []udp.Message{{Buf: make([]byte, vl1.MaxPacket)}}
		for {
			n, err := conn.Read(batch)
			if err != nil {
				return
			}
			for _, m := range batch[:n] {
				r.do(func() { r.datagram(slices.Clone(m.Buf[:m.N]), m.Addr) })
			}
		}
	})
	return r
}

func (r *foreignRoot) do(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

// since returns the datagrams after a time that match.
func (r *foreignRoot) since(t time.Time, match func(*received) bool) (found []received) {
	r.do(func() {
		for i := range r.received {
			if d := &r.received[i]; !d.when.Before(t) && match(d) {
				found = append(found, *d)
			}
		}
	})
	return found
}

func (r *foreignRoot) write(to netip.AddrPort, b []byte) {
	_, _ = r.out.Write([]udp.Message{{Buf: b, N: len(b), Addr: to}})
}

func (r *foreignRoot) packet(to vl1.Address, verb vl1.Verb) vl1.Packet {
	return vl1.NewPacket(make([]byte, 0, vl1.MTU), rand.Uint64(), to, r.id.Address, verb)
}

func (r *foreignRoot) send(p *foreignPeer, to netip.AddrPort, packet vl1.Packet) {
	if packet.Verb() == vl1.VerbHello {
		vl1.Armor(packet, &p.key, vl1.SuitePoly1305)
	} else {
		vl1.Armor(packet, &p.key, vl1.SuiteSalsa)
	}
	r.write(to, packet)
}

func (r *foreignRoot) datagram(b []byte, from netip.AddrPort) {
	if len(b) < vl1.MinDatagram {
		return
	}
	d := received{when: time.Now(), from: from, dest: vl1.AddressFrom(b[8:]), size: len(b)}
	if !vl1.IsFragment(b) {
		d.source = vl1.Packet(b).Source()
	}
	if p := r.peers[d.source]; p != nil && p.path(from) != nil {
		p.path(from).heard = d.when
	}
	if d.dest == r.id.Address && d.source != 0 {
		d.verb = r.local(b, from)
	} else {
		r.relay(b, d.source, d.dest)
	}
	r.received = append(r.received, d)
}

func (p *foreignPeer) path(at netip.AddrPort) *foreignPath {
	if i := slices.IndexFunc(p.paths, func(o *foreignPath) bool { return o.at == at }); i >= 0 {
		return p.paths[i]
	}
	return nil
}

// route returns the endpoint to which a root relays: the fastest of those heard in the last 19 s, or else the freshest.
func (p *foreignPeer) route() (netip.AddrPort, bool) {
	var best *foreignPath
	cost := func(o *foreignPath) time.Duration {
		if silence := time.Since(o.heard); silence > 19*time.Second {
			return o.latency + time.Minute + silence
		}
		return o.latency
	}
	for i := 0; p != nil && i < len(p.paths); i++ {
		if o := p.paths[i]; time.Since(o.proved) < 243*time.Second && (best == nil || cost(o) <= cost(best)) {
			best = o
		}
	}
	if best == nil {
		return netip.AddrPort{}, false
	}
	return best.at, true
}

func (r *foreignRoot) relay(b []byte, source, dest vl1.Address) {
	to, ok := r.peers[dest].route()
	if !ok || r.relays != nil && !r.relays(b) {
		return
	}
	if vl1.IsFragment(b) {
		vl1.Fragment(b).SetHops(vl1.Fragment(b).Hops() + 1)
	} else {
		vl1.Packet(b).SetHops(vl1.Packet(b).Hops() + 1)
	}
	r.write(to, b)
	pair := [2]vl1.Address{min(source, dest), max(source, dest)}
	if back, ok := r.peers[source].route(); ok && time.Since(r.introduced[pair]) > 30*time.Second {
		r.introduced[pair] = time.Now()
		r.send(r.peers[source], back, vl1.AppendRendezvous(r.packet(source, vl1.VerbRendezvous), vl1.Rendezvous{Peer: dest, Endpoint: to}))
		r.send(r.peers[dest], to, vl1.AppendRendezvous(r.packet(dest, vl1.VerbRendezvous), vl1.Rendezvous{Peer: source, Endpoint: back}))
	}
}

// local handles a packet to the root, and returns its verb.
func (r *foreignRoot) local(packet vl1.Packet, from netip.AddrPort) vl1.Verb {
	p := r.peers[packet.Source()]
	if _, id, err := vl1.PeekHello(packet); packet.Suite() == vl1.SuitePoly1305 && err == nil && p == nil {
		if r.kind == zerotierOne && time.Since(r.validatedAt[from.Addr()]) < 2*time.Second {
			return vl1.VerbHello
		}
		p = &foreignPeer{id: id}
		p.key, _ = r.id.Agree(&id.Key)
		r.peers[id.Address], r.validatedAt[from.Addr()] = p, time.Now()
	}
	id := packet.ID()
	if p == nil || vl1.Dearmor(packet, &p.key) != nil {
		return vl1.VerbNop
	}
	if packet.Source() == r.collides {
		r.send(p, from, vl1.AppendError(r.packet(r.collides, vl1.VerbError), &vl1.ErrorMessage{InRe: vl1.VerbHello, InReID: id, Code: vl1.ErrorIdentityCollision}))
		return packet.Verb()
	}
	if packet.Hops() == 0 {
		r.learn(p, packet, from)
	}
	answer := r.packet(p.id.Address, vl1.VerbOK)
	switch packet.Verb() {
	case vl1.VerbHello:
		var h vl1.Hello
		if vl1.DecodeHello(packet, &p.key, &h) != nil || r.kind == standAlone && time.Since(p.helloAt) < 250*time.Millisecond {
			break
		}
		p.helloAt = time.Now()
		ok := vl1.OKHello{Clock: h.Clock, Protocol: 11, Major: 1, Minor: 14, SeenAt: from}
		if r.kind == standAlone || h.HasPlanet && h.PlanetID == r.planet.ID && h.PlanetTimestamp < r.planet.Timestamp {
			ok.Worlds = r.planet.AppendBinary(nil)
		}
		r.send(p, from, vl1.AppendOKHello(answer, id, &ok))
	case vl1.VerbEcho:
		r.send(p, from, vl1.AppendOKEcho(answer, id, packet.Payload()))
	case vl1.VerbWhois:
		if asked, err := vl1.DecodeWhois(packet); err == nil && r.peers[asked.At(0)] != nil {
			found := r.peers[asked.At(0)].id
			if r.lies != nil {
				id, found = r.lies(id, found)
			}
			r.send(p, from, vl1.AppendOKWhois(answer, id, &found))
		}
	default:
	}
	return packet.Verb()
}

func (r *foreignRoot) learn(p *foreignPeer, packet vl1.Packet, from netip.AddrPort) {
	now := time.Now()
	switch known := p.path(from); {
	case r.kind == standAlone:
		p.paths = []*foreignPath{{at: from, heard: now, proved: now}}
	case known != nil:
		known.proved = now
	case packet.Verb() == vl1.VerbOK:
		var ok vl1.OKHello
		if inRe, _, body, err := vl1.DecodeOK(packet); err == nil && inRe == vl1.VerbHello && vl1.DecodeOKHello(body, &ok) == nil {
			p.paths = append(p.paths, &foreignPath{at: from, heard: now, proved: now, latency: now.Sub(time.UnixMilli(int64(ok.Clock)))})
		}
	default:
		h := vl1.Hello{Protocol: 11, Major: 1, Minor: 14, Clock: uint64(now.UnixMilli()), Identity: r.id.Identity, SentTo: from}
		r.send(p, from, vl1.AppendHello(r.packet(p.id.Address, vl1.VerbHello), &h, &p.key))
	}
}

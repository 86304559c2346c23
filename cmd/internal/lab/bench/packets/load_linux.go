package packets

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	sendBatch  = 64
	frameSize  = 200 // bytes of a relayed packet
	bufferSize = 33 * 64
)

// load simulates the clients of a root for a benchmark: they send HELLOs, answer the root's ECHOs, and send the packets of a
// scenario. It belongs to one goroutine.
type load struct {
	*socket           // the one of ports from which the clients send
	ports   []*socket // the first, and one for each restart
	clients []peer
	byAddr  map[vl1.Address]*peer
	root    vl1.Identity
	rootAt  netip.AddrPort
	rng     rand.PCG

	frames   []byte
	next     int // next client to send
	current  *peer
	late     []time.Duration // latencies, while timed is set
	timed    bool
	lenient  bool // an OK is enough to count a client as known, because some roots send no ECHO
	answered int  // OKs from the root
	relayed  int  // packets of clients that came back, from the root or the reflector
	asked    int  // ECHOs from the root that were answered
	greeted  int  // HELLOs from the root
}

type peer struct {
	number int
	id     *vl1.SecretIdentity
	key    vl1.Key // shared with the root
	at     netip.Addr
	known  bool  // the client answered the root's ECHO, or got an OK
	sent   int64 // ns since 1970 of the packet in flight; 0: none, or not measured
}

func newLoad(ids []*vl1.SecretIdentity, root vl1.Identity, conn udp.Conn, network byte) (*load, error) {
	l := &load{
		socket: newSocket(conn), root: root, rng: *rand.NewPCG(rand.Uint64(), 1),
		byAddr: make(map[vl1.Address]*peer, len(ids)), clients: make([]peer, len(ids)),
		frames: make([]byte, len(ids)*frameSize),
	}
	l.ports = []*socket{l.socket}
	for i, id := range ids {
		key, err := id.Agree(&root.Key)
		if err != nil {
			return nil, err
		}
		l.clients[i] = peer{number: i, id: id, key: key, at: clientIP(network, i)}
		l.byAddr[id.Address] = &l.clients[i]
		// The root does not look into relayed packets, so their content can be random.
		to := ids[(i+len(ids)/2)%len(ids)]
		f := vl1.NewPacket(l.frames[i*frameSize:i*frameSize:(i+1)*frameSize], l.rng.Uint64(), to.Address, id.Address, vl1.VerbFrame)
		for len(f) < frameSize {
			f = append(f, byte(l.rng.Uint64()))
		}
	}
	return l, nil
}

// maxClients is the number of addresses that clientIP has.
const maxClients = 1 << 22

// clientIP returns the address of a client in a /8. As in rootswarm, consecutive clients are in different networks.
func clientIP(network byte, client int) netip.Addr {
	n := uint32(client*257+1) % maxClients
	return netip.AddrFrom4([4]byte{network, 64 | byte(n>>16), byte(n >> 8), byte(n)})
}

func (l *load) turn() *peer {
	l.current = &l.clients[l.next]
	if l.next++; l.next == len(l.clients) {
		l.next = 0
	}
	return l.current
}

// hello returns a keep-alive HELLO of a client, with a new packet ID and time.
func (l *load) hello(p *peer, buf []byte) []byte {
	h := vl1.Hello{
		Protocol: 13, Major: 1, Minor: 14, Clock: uint64(time.Now().UnixMilli()), Identity: p.id.Identity, SentTo: l.rootAt,
		HasPlanet: true, PlanetID: 1, PlanetTimestamp: 1, // an unknown planet, for which the root has no update
	}
	pkt := vl1.AppendHello(vl1.NewPacket(buf[:0], l.rng.Uint64(), l.root.Address, p.id.Address, vl1.VerbHello), &h, &p.key)
	vl1.Armor(pkt, &p.key, vl1.SuitePoly1305)
	return pkt
}

// request returns an ECHO or WHOIS of a client.
func (l *load) request(p *peer, v vl1.Verb, buf []byte) []byte {
	pkt := vl1.NewPacket(buf[:0], l.rng.Uint64(), l.root.Address, p.id.Address, v)
	if v == vl1.VerbWhois {
		pkt = vl1.AppendWhois(pkt, l.clients[l.rng.Uint64()%uint64(len(l.clients))].id.Address)
	}
	vl1.Armor(pkt, &p.key, vl1.SuiteSalsa)
	return pkt
}

// receive processes incoming packets and answers the root's ECHOs.
func (l *load) receive() (any bool) {
	for _, port := range l.ports {
		any = port.read(func(m *udp.Message) { l.take(m, port) }) || any
		if port != l.socket && port.n > 0 {
			port.flush()
		}
	}
	return any
}

// usePort lets the clients send from one of their ports. It opens the port if that is the next one.
func (l *load) usePort(number int) error {
	if number == len(l.ports) {
		conn, err := listen()
		if err != nil {
			return err
		}
		l.ports = append(l.ports, newSocket(conn))
	}
	l.socket = l.ports[number]
	return nil
}

func (l *load) close() {
	for _, port := range l.ports {
		_ = port.conn.Close()
	}
}

func (l *load) take(m *udp.Message, at *socket) {
	pkt, err := vl1.ParsePacket(m.Buf[:m.N])
	if err != nil {
		return
	}
	late := m.Addr != l.rootAt          // from the server that was measured before
	if pkt.Source() != l.root.Address { // relayed, or returned by the reflector
		if late {
			return
		}
		l.relayed++
		if l.timed {
			l.arrived(pkt.Source())
		}
		return
	}
	p := l.byAddr[pkt.Dest()]
	if p == nil || vl1.Dearmor(pkt, &p.key) != nil {
		return
	}
	switch pkt.Verb() {
	case vl1.VerbOK, vl1.VerbNetworkConfig: // zerotier-one answers a request for a configuration with a push
		if !late {
			l.answered++
			if l.timed {
				l.arrived(pkt.Dest())
			}
			p.known = p.known || l.lenient
		}
		return
	case vl1.VerbEcho:
		if !late {
			p.known = true
			l.asked++
		}
	case vl1.VerbHello:
		l.greeted++
	}
	if ok := answerChallenge(make([]byte, 0, 128), l.rng.Uint64(), pkt, &p.key, m.Addr); ok != nil {
		at.post(p.at, m.Addr, ok)
	}
}

// answerChallenge returns the answer to an ECHO or a HELLO, with which a root confirms a path. It returns nil for any other packet.
func answerChallenge(buf []byte, id uint64, pkt vl1.Packet, key *vl1.Key, root netip.AddrPort) vl1.Packet {
	ok := vl1.NewPacket(buf, id, pkt.Source(), pkt.Dest(), vl1.VerbOK)
	var h vl1.Hello
	switch {
	case pkt.Verb() == vl1.VerbEcho:
		ok = vl1.AppendOKEcho(ok, pkt.ID(), pkt.Payload())
	case pkt.Verb() == vl1.VerbHello && vl1.DecodeHello(pkt, key, &h) == nil:
		ok = vl1.AppendOKHello(ok, pkt.ID(), &vl1.OKHello{Clock: h.Clock, Protocol: 13, Major: 1, Minor: 14, SeenAt: root})
	default:
		return nil
	}
	vl1.Armor(ok, key, vl1.SuiteSalsa)
	return ok
}

// at switches the load to another server.
func (l *load) at(root netip.AddrPort) {
	l.rootAt, l.late, l.timed = root, l.late[:0], false
}

// arrived records the latency of a client's packet or request.
func (l *load) arrived(from vl1.Address) {
	if p := l.byAddr[from]; p != nil && p.sent > 0 {
		l.late = append(l.late, time.Duration(time.Now().UnixNano()-p.sent))
		p.sent = 0
	}
}

// introduce makes all clients known to the root, at a rate that it can handle.
func (l *load) introduce(ctx context.Context, root netip.AddrPort, lenient bool) error {
	l.at(root)
	for i := range l.clients {
		l.clients[i].known = false
	}
	l.lenient = lenient
	buf := make([]byte, 0, bufferSize)
	for deadline := time.Now().Add(2 * time.Minute); ; {
		unknown := 0
		for i := range l.clients {
			if p := &l.clients[i]; !p.known {
				unknown++
				l.post(p.at, l.rootAt, l.hello(p, buf))
				if unknown%sendBatch == 0 {
					l.flush()
					if !wait.For(ctx, 10*time.Millisecond) {
						return ctx.Err()
					}
					l.receive()
				}
			}
		}
		l.flush()
		for range 60 { // the root answers each client once a second
			if !wait.For(ctx, 20*time.Millisecond) {
				return ctx.Err()
			}
			l.receive()
			l.flush()
		}
		if unknown == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the root does not answer %d of %d clients: use fewer -clients, or check its log", unknown, len(l.clients))
		}
	}
}

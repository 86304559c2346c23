package packets

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// What the clients 1.14 and 1.16 send to their root, as captured over an hour (docs/internals/measurements.md). A client has two sockets,
// and acts every five seconds:
//
//	each tick        a WHOIS for its root, from the second socket
//	each 45th tick   instead of that, two HELLOs from each socket
//	each 12th tick   in a network: a request for the configuration, and five multicast groups; 1.16 adds its certificate
//
// A client with partners on direct paths sends its root the same. The model in package client would be too slow for a million.
const (
	tickEvery   = 5 * time.Second
	helloTicks  = 45
	minuteTicks = 12
	// renewalTicks is how often rootd signs new certificates. A short run would see none of that, so a device asks for them.
	renewalTicks = 7 * minuteTicks

	credentialsLen = 281 // bytes of the payload with a certificate of membership; a root without services does not read it

	// pathAlive is the silence after which a client takes its path to the root for dead.
	pathAlive   = 19 * time.Second
	startWindow = 2048 // devices, see fleet.window
	smallWindow = 128  // the same for a server with a small socket buffer
	ticksAtOnce = 256  // between two reads of the sockets
)

// device is one client. It has no pointers, so that the garbage collector does not read a million of them.
type device struct {
	address vl1.Address
	ticks   int
	heard   time.Duration // its last answer from the root, since the start of the fleet
	config  heldConfig

	started, online, ready bool // it has sent a HELLO; answered a challenge; got all that it needs
	wantsConfig            bool
	hasPartner             bool
}

// traffic counts datagrams, and the bytes of their payload.
type traffic struct{ packets, bytes int }

func (t *traffic) add(bytes int) {
	t.packets++
	t.bytes += bytes
}

// fleet plays the devices of one server in real time. They share one key pair, which saves the load a key agreement for each. The
// server does not notice that. A fleet belongs to one goroutine.
type fleet struct {
	*population
	devices   []device
	byAddress map[vl1.Address]int32
	key       vl1.Key
	planet    *vl1.World
	server    netip.AddrPort
	sockets   [2]*socket
	rng       *rand.Rand

	began     time.Time
	now       time.Duration // since began
	ticked    int           // ticks of all devices so far
	unstarted []int         // in random order, so that the server's memory is not in the order of the ticks
	starting  int           // devices that have started and are not ready
	pairs     bool          // each device relays one packet, so that it is introduced to a partner
	// isCached is for zerotier-one. The first packet of a peer makes it read its cache, but it would still check the identity in a HELLO.
	// So a device begins with other packets.
	isCached bool
	window   int // how many devices may wait for their first answers. So devices start as fast as the server takes them

	sent, received traffic
	lag            time.Duration // the longest delay of a tick

	packet, plain []byte // scratch space
}

// syntheticDevices returns identities with one key and random addresses.
func syntheticDevices(key vl1.PublicKey, n int) []vl1.Identity {
	ids, taken := make([]vl1.Identity, 0, n), make(map[vl1.Address]bool, n)
	for src := rand.NewPCG(5, 6); len(ids) < n; {
		if a := vl1.Address(src.Uint64() >> 24); !a.Reserved() && !taken[a] {
			taken[a] = true
			ids = append(ids, vl1.Identity{Address: a, Key: key})
		}
	}
	return ids
}

func newFleet(p *population, key vl1.Key, planet *vl1.World, server netip.AddrPort) (*fleet, error) {
	f := &fleet{
		population: p, window: startWindow, key: key, planet: planet, server: server,
		rng:     rand.New(rand.NewPCG(rand.Uint64(), 1)),
		devices: make([]device, len(p.identities)), byAddress: make(map[vl1.Address]int32, len(p.identities)),
		packet: make([]byte, 0, bufferSize), plain: make([]byte, vl1.MaxPacket),
	}
	for i, id := range p.identities {
		f.devices[i] = device{address: id.Address, ticks: f.rng.IntN(helloTicks * renewalTicks)}
		f.byAddress[id.Address] = int32(i)
	}
	f.unstarted = f.rng.Perm(len(f.devices))
	for i := range f.sockets {
		conn, err := listen()
		if err != nil {
			f.close()
			return nil, err
		}
		f.sockets[i] = newSocket(conn)
	}
	f.began = time.Now()
	return f, nil
}

func (f *fleet) close() {
	for _, s := range f.sockets {
		if s != nil {
			_ = s.conn.Close()
		}
	}
}

// play runs the devices for some time. It does not sleep, so that packets leave one by one as they fall due.
func (f *fleet) play(ctx context.Context, d time.Duration) error {
	n := len(f.devices)
	between := float64(tickEvery) / float64(n) // two ticks of the fleet
	var takers [len(f.sockets)]func(*udp.Message)
	for i, s := range f.sockets {
		takers[i] = func(m *udp.Message) { f.take(s, m) }
	}
	for end := time.Since(f.began) + d; f.now < end && ctx.Err() == nil; {
		f.now = time.Since(f.began)
		due := int(float64(f.now) / between)
		f.lag = max(f.lag, time.Duration(float64(due-f.ticked)*between))
		for last := min(due, f.ticked+ticksAtOnce); f.ticked < last; f.ticked++ {
			f.tick(f.ticked % n)
		}
		for f.starting < f.window && len(f.unstarted) > 0 {
			f.start(f.unstarted[0])
			f.unstarted = f.unstarted[1:]
		}
		for i, s := range f.sockets {
			s.read(takers[i])
			s.flush()
		}
	}
	return ctx.Err()
}

// waiting returns the number of devices that are not ready.
func (f *fleet) waiting() int { return len(f.unstarted) + f.starting }

// unansweredSince returns the number of devices that have had no answer since a time of the fleet.
func (f *fleet) unansweredSince(t time.Duration) (n int) {
	for i := range f.devices {
		if f.devices[i].heard < t {
			n++
		}
	}
	return n
}

func (f *fleet) start(i int) {
	f.devices[i].started = true
	f.starting++
	f.greet(i)
}

// greet sends a HELLO of its own from each socket, so that the root learns both paths at once. A real client takes four minutes for that.
func (f *fleet) greet(i int) {
	if f.isCached {
		f.send(i, f.begin(i, vl1.VerbNop))
		f.send(i, f.begin(i, vl1.VerbEcho))
		return
	}
	for _, s := range f.sockets {
		f.post(s, i, f.hello(i))
	}
}

func (f *fleet) tick(i int) {
	d := &f.devices[i]
	d.ticks++
	switch {
	case !d.started:
		return
	case !d.online:
		f.greet(i)
		return
	case d.ticks%helloTicks == 0:
		for range f.sockets { // one HELLO for each path, from all sockets
			hello := f.hello(i)
			f.post(f.sockets[0], i, hello)
			f.post(f.sockets[1], i, hello)
		}
	default:
		f.send(i, vl1.AppendWhois(f.begin(i, vl1.VerbWhois), f.root))
	}
	if f.networks > 0 {
		f.tickInNetwork(i)
	}
}

func (f *fleet) tickInNetwork(i int) {
	d := &f.devices[i]
	if d.ticks%renewalTicks == 0 {
		d.config = heldConfig{}
	}
	if d.ticks%minuteTicks == 0 {
		d.wantsConfig = true
		f.announce(i)
	}
	if d.wantsConfig {
		f.requestConfig(i)
	}
	if f.pairs && !d.hasPartner {
		d.hasPartner = true
		partner := f.devices[(i+f.networks)%len(f.devices)].address
		frame := vl1.NewPacket(f.packet, f.rng.Uint64(), partner, d.address, vl1.VerbFrame)
		f.post(f.sockets[1], i, frame[:frameSize])
	}
}

func (f *fleet) requestConfig(i int) {
	network, _ := f.placeOf(i)
	f.send(i, appendConfigRequest(f.begin(i, vl1.VerbNetworkConfigRequest), network, f.devices[i].config))
}

// announce sends the multicast groups of a Linux machine. Every second device is of version 1.16.
func (f *fleet) announce(i int) {
	if i%2 == 1 {
		pkt := f.begin(i, vl1.VerbNetworkCredentials)
		pkt = pkt[:len(pkt)+credentialsLen]
		vl1.Armor(pkt, &f.key, vl1.SuiteSalsa) // a certificate does not shrink
		f.post(f.sockets[1], i, pkt)
	}
	network, ip := f.placeOf(i)
	mac, broadcast := network.MAC(f.devices[i].address), [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	pkt := f.begin(i, vl1.VerbMulticastLike)
	for _, g := range [...]vl1.Group{
		{MAC: [6]byte{0x01, 0x00, 0x5e, 0, 0, 1}},
		{MAC: [6]byte{0x33, 0x33, 0, 0, 0, 1}},
		{MAC: [6]byte{0x33, 0x33, 0xff, mac[3], mac[4], mac[5]}},
		{MAC: broadcast},
		{MAC: broadcast, ADI: binary.BigEndian.Uint32(ip.AsSlice())},
	} {
		g.Network = uint64(network)
		pkt = g.Append(pkt)
	}
	f.send(i, pkt)
}

func (f *fleet) hello(i int) vl1.Packet {
	h := vl1.Hello{
		Protocol: 13, Major: 1, Minor: 14, Clock: uint64(f.now.Milliseconds()), Identity: f.identities[i], SentTo: f.server,
		HasPlanet: true, PlanetID: f.planet.ID, PlanetTimestamp: f.planet.Timestamp,
	}
	pkt := vl1.AppendHello(f.begin(i, vl1.VerbHello), &h, &f.key)
	vl1.Armor(pkt, &f.key, vl1.SuitePoly1305)
	return pkt
}

func (f *fleet) begin(i int, v vl1.Verb) vl1.Packet {
	return vl1.NewPacket(f.packet, f.rng.Uint64(), f.root, f.devices[i].address, v)
}

// send compresses and encrypts a packet, and sends it from the socket that the device prefers.
func (f *fleet) send(i int, pkt vl1.Packet) {
	pkt = vl1.Compress(pkt, f.plain)
	vl1.Armor(pkt, &f.key, vl1.SuiteSalsa)
	f.post(f.sockets[1], i, pkt)
}

func (f *fleet) post(s *socket, i int, pkt vl1.Packet) {
	f.sent.add(len(pkt))
	s.post(clientIP(f.server.Addr().As4()[0], i), f.server, pkt)
}

// take handles a datagram that has arrived on a socket.
func (f *fleet) take(s *socket, m *udp.Message) {
	f.received.add(m.N)
	pkt, err := vl1.ParsePacket(m.Buf[:m.N])
	if err != nil || pkt.Source() != f.root {
		return
	}
	at, ok := f.byAddress[pkt.Dest()]
	if !ok || vl1.Dearmor(pkt, &f.key) != nil {
		return
	}
	if pkt, err = vl1.Decompress(pkt, f.plain); err != nil {
		return
	}
	i, d := int(at), &f.devices[at]
	switch pkt.Verb() {
	case vl1.VerbNop:
		d.heard = f.now
	case vl1.VerbOK:
		d.heard = f.now
		if inRe, _, body, err := vl1.DecodeOK(pkt); err == nil && inRe == vl1.VerbNetworkConfigRequest {
			f.configure(i, body)
		}
	case vl1.VerbNetworkConfig:
		f.takePush(i, pkt)
	default:
		if ok := answerChallenge(f.packet, f.rng.Uint64(), pkt, &f.key, f.server); ok != nil {
			f.post(s, i, ok)
			f.goOnline(i)
		}
	}
}

func (f *fleet) goOnline(i int) {
	d := &f.devices[i]
	if d.online {
		return
	}
	d.online = true
	if f.networks == 0 {
		f.setReady(d)
		return
	}
	d.wantsConfig = true
	f.requestConfig(i)
}

func (f *fleet) setReady(d *device) {
	d.ready = true
	f.starting--
}

// takePush confirms a configuration that was pushed. zerotier-one answers each request so.
func (f *fleet) takePush(i int, pkt vl1.Packet) {
	chunk := pkt.Payload()
	config, trailer := splitChunk(chunk)
	if config == nil {
		return
	}
	const flagsAndID = 9
	update := binary.BigEndian.AppendUint64(nil, pkt.ID()) // of an unsigned chunk
	if len(trailer) >= flagsAndID {
		update = trailer[1:flagsAndID]
	}
	ok := vl1.AppendOKEcho(f.begin(i, vl1.VerbOK), pkt.ID(), chunk[:8])
	f.send(i, append(ok, update...))
	f.configure(i, chunk)
}

func (f *fleet) configure(i int, chunk []byte) {
	d := &f.devices[i]
	config, _ := splitChunk(chunk)
	if config == nil || !d.online {
		return
	}
	d.config, d.wantsConfig = heldConfig{config.Uint("r"), config.Uint("ts")}, false
	if !d.ready {
		f.setReady(d)
		f.announce(i)
	}
}

// splitChunk returns the data of a chunk, and what follows it. Both are nil if the chunk is too short.
func splitChunk(chunk []byte) (config vl2.Dictionary, trailer []byte) {
	const header = 10
	if len(chunk) < header {
		return nil, nil
	}
	end := header + int(binary.BigEndian.Uint16(chunk[8:]))
	if len(chunk) < end {
		return nil, nil
	}
	return chunk[header:end], chunk[end:]
}

package crossplanet

import (
	"errors"
	"net/netip"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	phoneAddress vl1.Address   = 0xaa00000001
	nas          vl1.Address   = 0xcc00000001
	laptop       vl1.Address   = 0xcc00000002
	printer      vl1.Address   = 0xcc00000003
	home         vl2.NetworkID = 0xbb00000000000001

	start    = 1_000_000
	stepTime = 10
	dataLen  = 100
)

// scene is a home with one phone, and a model of what that phone and its computers do. Packets take no time.
type scene struct {
	testing.TB
	*Pairs
	now, due int64
	networks *network.Set
	path     Path
	refused  map[vl1.Address]bool
	offline  map[vl1.Address]bool
	// knowsPhone has the computers that answer a call with an ECHO.
	knowsPhone map[vl1.Address]bool

	isAsleep bool
	knows    map[vl1.Address]int64 // when the phone took an identity
	renewed  map[vl1.Address]int64 // when its path to a computer last had a packet
	tookAt   int64

	done []datedAction
}

type datedAction struct {
	Action
	at int64
}

func newScene(t testing.TB) *scene {
	t.Helper()
	s := &scene{
		TB: t, Pairs: new(Table).Open(phoneAddress), now: start, path: Path{Endpoint: netip.MustParseAddrPort("192.0.2.1:9993"), Term: 1},
		refused: map[vl1.Address]bool{}, offline: map[vl1.Address]bool{}, knowsPhone: map[vl1.Address]bool{},
		knows: map[vl1.Address]int64{}, renewed: map[vl1.Address]int64{},
	}
	s.setNetwork(network.Network{})
	return s
}

func (s *scene) Now() int64                       { return s.now }
func (s *scene) Networks() *network.Set           { return s.networks }
func (s *scene) Connects(_, b vl1.Address) bool   { return !s.refused[b] }
func (s *scene) Serves(computer vl1.Address) bool { return !s.offline[computer] }

// setNetwork makes the only network anew, with the phone and the three computers in it. That changes the version of the networks.
func (s *scene) setNetwork(n network.Network) {
	s.Helper()
	w, index := network.NewWriter(nil), s.networks.Changed()+1
	w.SetLevel(network.NextHopLevel)
	n.ID = home
	var devices network.DeviceChanges
	for _, a := range []vl1.Address{phoneAddress, nas, laptop, printer} {
		to := network.Device{Network: home, Address: a, Authorized: true}
		devices = append(devices, network.DeviceChange{Set: network.DeviceAuthorized, To: to})
	}
	create := &network.Change{Op: network.NetworkCreate, Set: network.NetworkAssign | network.NetworkGatewayRoutes, To: n}
	if err := errors.Join(w.Network(index, s.now, create), w.Devices(index+1, s.now, devices)); err != nil {
		s.Fatal(err)
	}
	s.networks, s.due = w.Set(), s.now
}

func packetOf(from, to vl1.Address, length int) vl1.Packet {
	p := append(vl1.NewPacket(nil, 1, to, from, vl1.VerbFrame), make([]byte, length-vl1.HeaderLen)...)
	vl1.Armor(p, &vl1.Key{}, vl1.SuiteSalsa)
	return p
}

func helloOf(from, to vl1.Address) vl1.Packet {
	h := vl1.Hello{Protocol: 12, Clock: 77, Identity: vl1.Identity{Address: from}}
	p := vl1.AppendHello(vl1.NewPacket(nil, 1, to, from, vl1.VerbHello), &h, &vl1.Key{})
	vl1.Armor(p, &vl1.Key{}, vl1.SuitePoly1305)
	return p
}

// run lets time pass. It calls Step only when the package has asked for that.
func (s *scene) run(ms int64) {
	for end := s.now + ms; s.now < end; s.now += stepTime {
		if !s.TakeDue() && s.now < s.due {
			continue
		}
		var actions []Action
		actions, s.due = s.Step(s, s.path)
		for _, a := range actions {
			s.done = append(s.done, datedAction{a, s.now})
			s.carryOut(a)
		}
	}
}

func (s *scene) carryOut(a Action) {
	switch {
	case a.Kind == Replay:
		s.reachPhone(a.Packet)
	case a.Kind == Call && s.knowsPhone[a.Computer]:
		s.send(packetOf(a.Computer, phoneAddress, echoLen))
	case a.Kind == Call:
		s.send(helloOf(a.Computer, phoneAddress))
	}
}

// send passes a packet of a computer through the home.
func (s *scene) send(p vl1.Packet) Verdict {
	verdict := s.FromComputer(s, p)
	if verdict == Relay {
		s.reachPhone(p)
	}
	return verdict
}

func (s *scene) reachPhone(p vl1.Packet) {
	computer := p.Source()
	if s.isAsleep {
		return
	}
	if s.knows[computer] == 0 {
		if !isHello(p) || s.now-s.tookAt < identityPause {
			return
		}
		s.knows[computer], s.tookAt = s.now, s.now
	}
	hadPath := s.hasPath(computer)
	s.renewed[computer] = s.now
	switch {
	case isHello(p):
		s.answer(packetOf(phoneAddress, computer, maxUpkeepLen))
	case len(p) == echoLen:
		s.answer(packetOf(phoneAddress, computer, okEchoLen))
	}
	if !hadPath {
		s.answer(helloOf(phoneAddress, computer))
	}
}

func (s *scene) answer(p vl1.Packet) {
	switch s.FromPhone(s, p, true) {
	case Relay:
		s.knowsPhone[p.Dest()] = true
	case RelayAsDirect:
		s.send(helloOf(p.Dest(), phoneAddress))
	case Refuse, Drop: // the computer gets nothing
	}
}

func (s *scene) hasPath(computer vl1.Address) bool {
	return s.knows[computer] != 0 && s.now-s.renewed[computer] < pathExpiry
}

var (
	forARP    = Question{To: 1, ID: 2, Group: vl1.Group{MAC: [6]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, ADI: 3}}
	multicast = Question{To: 1, ID: 2, Group: vl1.Group{MAC: [6]byte{0x01, 0x00, 0x5e, 0, 0, 0xfb}}}
)

// use joins some computers one after the other, and relays data to each.
func (s *scene) use(computers ...vl1.Address) {
	s.Helper()
	for _, c := range computers {
		s.Asked(s, c, forARP)
		s.run(identityPause + 2_000)
		if s.FromPhone(s, packetOf(phoneAddress, c, dataLen), true) != Relay || !s.hasPath(c) {
			s.Fatalf("%v is not joined", c)
		}
	}
	s.run(gatherPause)
	s.done = nil
}

func (s *scene) restartPhone() {
	clear(s.knows)
	clear(s.renewed)
	s.tookAt, s.due = 0, s.now
	s.NoteLostPaths()
}

// times returns when an action was taken for a computer.
func (s *scene) times(kind Kind, computer vl1.Address) (all []int64) {
	for _, a := range s.done {
		if a.Kind == kind && a.Computer == computer {
			all = append(all, a.at)
		}
	}
	return all
}

// order returns the computers that the phone knows, in the order in which it took them.
func (s *scene) order() (all []vl1.Address) {
	for computer := range s.knows {
		all = append(all, computer)
	}
	slices.SortFunc(all, func(a, b vl1.Address) int { return int(s.knows[a] - s.knows[b]) })
	return all
}

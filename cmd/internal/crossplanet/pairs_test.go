package crossplanet

import (
	"encoding/json"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/vl1"
)

const aMoment = 100

func throughGateway(a vl1.Address) network.Network {
	route := network.GatewayRoute{Target: netip.MustParsePrefix("192.168.7.0/24"), Through: []vl1.Address{a}}
	return network.Network{GatewayRoutes: []network.GatewayRoute{route}}
}

func TestOrderOfTurns(t *testing.T) {
	data := func(s *scene, from vl1.Address) { s.send(packetOf(from, phoneAddress, dataLen)) }
	for name, c := range map[string]struct {
		begin  func(*scene)
		within int64
		want   []vl1.Address
	}{
		"nobody is needed":   {func(*scene) {}, 10 * spareEvery, nil},
		"the phone asks":     {func(s *scene) { s.Asked(s, nas, forARP) }, aMoment, []vl1.Address{nas}},
		"a computer asks":    {func(s *scene) { s.Sought(s, nas) }, aMoment, []vl1.Address{nas}},
		"a gateway is ahead": {func(s *scene) { s.setNetwork(throughGateway(nas)) }, aMoment, []vl1.Address{nas}},
		"the phone, a computer, the gateway": {func(s *scene) {
			s.setNetwork(throughGateway(nas))
			s.Sought(s, laptop)
			s.Asked(s, printer, forARP)
		}, 2*identityPause + 2*offerEvery + aMoment, []vl1.Address{printer, laptop, nas}},
		"the last question": {func(s *scene) {
			s.Asked(s, nas, forARP)
			s.now++
			s.Asked(s, laptop, forARP)
		}, aMoment, []vl1.Address{laptop}},
		"a multicast keeps no turn":    {func(s *scene) { s.Asked(s, nas, multicast); data(s, laptop) }, spareEvery - aMoment, nil},
		"but it gets a spare one":      {func(s *scene) { s.Asked(s, nas, multicast); data(s, laptop) }, spareEvery + aMoment, []vl1.Address{nas}},
		"only computed addresses":      {func(s *scene) { s.setNetwork(network.Network{RFC4193: true}) }, 22_000, []vl1.Address{nas, laptop, printer}},
		"computed addresses with IPv4": {func(s *scene) { s.setNetwork(network.Network{SixPlane: true, AssignV4: true}) }, 22_000, nil},
		"the phone is the gateway": {func(s *scene) {
			s.setNetwork(throughGateway(phoneAddress))
			s.run(aMoment)
			data(s, laptop)
		}, aMoment, []vl1.Address{laptop}},
		"a refused one": {func(s *scene) { s.refused[nas] = true; s.Asked(s, nas, forARP); s.Sought(s, nas) }, spareEvery, nil},
		"an offline one keeps nobody waiting": {func(s *scene) {
			s.offline[nas] = true
			s.Asked(s, nas, forARP)
			s.Sought(s, laptop)
		}, aMoment, []vl1.Address{laptop}},
		"nor does one that sends no HELLO": {func(s *scene) {
			s.knowsPhone[nas] = true
			s.Asked(s, nas, forARP)
			s.Sought(s, laptop)
		}, answerWithin + 2*callEvery, []vl1.Address{laptop}},
		"many use it": {func(s *scene) {
			s.table.addUser(nas)
			s.table.addUser(laptop)
			s.table.addUser(laptop)
		}, 5 * spareEvery, []vl1.Address{laptop}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			c.begin(s)
			s.run(c.within)
			if diff := cmp.Diff(c.want, s.order()); diff != "" {
				t.Errorf("the identities that the phone has taken (-want +got):\n%s", diff)
			}
		})
	}
}

// The phone would ask its roots for a computer whose identity it lacks.
func TestPhoneHearsOnlyOfJoinedComputers(t *testing.T) {
	s := newScene(t)
	s.tookAt = s.now
	if s.Asked(s, nas, forARP) {
		t.Error("the answer names a computer that is not joined")
	}
	s.run(identityPause - aMoment)
	if v := s.send(packetOf(nas, phoneAddress, dataLen)); v != Drop || len(s.times(Name, nas)) > 0 {
		t.Errorf("before its turn, data has the verdict %v, and the computer was named at %v", v, s.times(Name, nas))
	}
	s.run(offerEvery + 2*aMoment)
	if v := s.send(packetOf(nas, phoneAddress, dataLen)); v != Relay || len(s.times(Name, nas)) != 1 || !s.Asked(s, nas, forARP) {
		t.Errorf("after its turn, data has the verdict %v, and the computer was named at %v", v, s.times(Name, nas))
	}
}

func TestBlockEndsAPair(t *testing.T) {
	s := newScene(t)
	s.use(nas)
	s.refused[nas] = true
	s.setNetwork(network.Network{})
	in, out := s.send(packetOf(nas, phoneAddress, dataLen)), s.FromPhone(s, packetOf(phoneAddress, nas, dataLen), true)
	s.run(2 * pathExpiry)
	if in != Refuse || out != Refuse || len(s.done) > 0 {
		t.Errorf("a blocked pair has the verdicts %v and %v, and the actions %v", in, out, s.done)
	}
	s.refused[nas] = false
	s.setNetwork(network.Network{})
	s.run(aMoment)
	if !s.hasPath(nas) {
		t.Error("after the block, the phone has no path")
	}
}

func TestIdlePairsAreKeptTogether(t *testing.T) {
	s := newScene(t)
	s.use(nas, laptop, printer)
	const hour = 3_600_000
	for range hour / 1000 {
		s.run(1000)
		if !s.hasPath(nas) || !s.hasPath(laptop) || !s.hasPath(printer) {
			t.Fatalf("a path has expired after %d ms", s.now-start)
		}
	}
	replays := s.times(Replay, nas)
	if len(replays) > 1+hour/keepAliveAfter || !slices.Equal(replays, s.times(Replay, printer)) {
		t.Errorf("the replays were at %v and %v", replays, s.times(Replay, printer))
	}
}

func TestResets(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*scene)
		isReset bool
	}{
		"restart":     {(*scene).restartPhone, true},
		"new address": {func(s *scene) { s.path.Endpoint = netip.MustParseAddrPort("198.51.100.1:9993") }, true},
		"new home":    {func(s *scene) { s.path = Path{netip.MustParseAddrPort("192.0.2.1:1024"), 2} }, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t)
			s.use(laptop, nas)
			s.Sought(s, printer) // it carries no data, and so finds no direct path
			s.run(gatherPause)
			s.done, s.due = nil, s.now
			c.change(s)
			s.run(aMoment)
			if got := len(s.times(Reset, nas)) == 1; got != c.isReset || len(s.times(Reset, printer)) > 0 {
				t.Errorf("the resets were at %v and %v", s.times(Reset, nas), s.times(Reset, printer))
			}
			if len(s.times(Replay, nas)) == 0 || !s.hasPath(nas) {
				t.Error("the computer that was used last is not joined again at once")
			}
		})
	}
}

// A server that has restarted has no HELLO, and the computer sends none while it remembers the phone.
func TestHelloIsCollectedAgain(t *testing.T) {
	s := newScene(t)
	s.use(nas)
	s.Pairs = new(Table).Open(phoneAddress)
	s.Sought(s, nas)
	s.run(aMoment)
	if v := s.send(packetOf(nas, phoneAddress, dataLen)); v != Relay {
		t.Fatalf("data has the verdict %v", v)
	}
	s.answer(helloOf(phoneAddress, nas)) // it sends one each minute to a peer in use
	s.run(aMoment)
	s.restartPhone()
	s.run(aMoment)
	if !s.hasPath(nas) {
		t.Error("the phone is not joined after its restart")
	}
}

func TestUnaskedHelloIsNotKept(t *testing.T) {
	s := newScene(t)
	s.use(nas)
	kept := s.TakeNews(true)
	forged := helloOf(nas, phoneAddress)
	forged[0]++
	s.send(forged)
	if diff := cmp.Diff(kept, s.TakeNews(true)); diff != "" {
		t.Error(diff)
	}
}

func TestNewHomeJoinsAtOnce(t *testing.T) {
	s := newScene(t)
	s.use(nas, laptop)
	news := s.TakeNews(false)
	if len(news) != 2 || len(s.TakeNews(false)) > 0 {
		t.Fatalf("the news are %v, or are told twice", news)
	}
	s.Pairs, s.due = new(Table).Open(phoneAddress), s.now
	clear(s.renewed)
	for _, n := range append(news, News{Computer: printer, Hello: news[0].Hello}, News{Computer: printer}) {
		s.Learn(s, n)
	}
	s.run(aMoment)
	if diff := cmp.Diff(&admin.UpstreamPairs{Joined: []vl1.Address{nas, laptop}}, s.Summary(s.now)); diff != "" || !s.hasPath(laptop) {
		t.Errorf("it has a path: %v\n%s", s.hasPath(laptop), diff)
	}
	s.run(pathDiesAfter - 2*aMoment)
	if late := s.times(AnswerLate, 0); len(late) > 0 {
		t.Errorf("the new home seems far away at %v, while the path to the former one lives", late)
	}
	s.run(2 * aMoment)
	if len(s.times(AnswerLate, 0)) != 1 {
		t.Error("the new home never seems far away")
	}
}

func TestMessagesFit(t *testing.T) {
	const envelope = 100
	s := newScene(t)
	for i := range vl1.Address(MaxPairs) {
		s.Sought(s, nas+i)
	}
	news := slices.Repeat([]News{{Computer: nas, Hello: make([]byte, MaxHelloLen), WasUsed: true}}, NewsPerMessage)
	for _, content := range []any{news, s.Summary(s.now)} {
		if b, err := json.Marshal(content); err != nil || len(b)+envelope > link.MaxBody {
			t.Errorf("%T needs %d bytes: %v", content, len(b), err)
		}
	}
}

func TestLimitOfAPhone(t *testing.T) {
	s := newScene(t)
	s.setNetwork(throughGateway(nas))
	s.run(aMoment)
	for i := range vl1.Address(MaxPairs - 1) {
		s.now++
		s.Sought(s, laptop+i)
	}
	const late = nas + 1000
	if s.Allows(s, late) || s.table.Refused() != 1 {
		t.Errorf("a pair in use has given way, or the refusals are %d", s.table.Refused())
	}
	s.now += inUseFor
	if !s.Allows(s, late) || s.byComputer[laptop] != nil || s.byComputer[nas] == nil || s.table.Len() != MaxPairs {
		t.Errorf("the oldest pair besides the gateway has not given way; there are %d", s.table.Len())
	}
}

func TestRefusedPairsLeaveRoom(t *testing.T) {
	s := newScene(t)
	stranger := s.table.Open(phoneAddress + 1)
	for i := range vl1.Address(2 * MaxPairs) {
		s.refused[nas+i] = true
		s.Allows(s, nas+i)
		stranger.Allows(s, nas+i)
	}
	if len(stranger.all) > 0 || s.table.Len() > MaxPairs/4 {
		t.Errorf("a stranger has %d pairs, of %d", len(stranger.all), s.table.Len())
	}
}

func TestOfflinePhonesGiveWay(t *testing.T) {
	s := newScene(t)
	s.use(nas)
	table := s.table
	table.Close(s.Pairs)
	if again := table.Open(phoneAddress); again != s.Pairs {
		t.Fatal("a phone that returns has lost its pairs")
	}
	table.Close(s.Pairs)
	for phone := phoneAddress + 1; table.Len() < MaxInTable; phone++ {
		ps := table.Open(phone)
		for i := range vl1.Address(MaxPairs) {
			ps.Allows(s, nas+i)
		}
		table.Close(ps)
	}
	newcomer := table.Open(1)
	if table.Len() != MaxInTable || newcomer.Allows(s, nas) {
		t.Errorf("a full table has %d pairs, or takes another", table.Len())
	}
	table.Trim()
	if !newcomer.Allows(s, nas) || len(table.Open(phoneAddress).all) > 0 || len(table.users) > 0 {
		t.Error("the phone that has been offline for longest has not given way")
	}
}

// Whatever has happened before, the computer that the phone asks for is joined with its next turn.
func TestAnyHistory(t *testing.T) {
	computers := []vl1.Address{nas, laptop, printer}
	for seed := range uint64(200) {
		s, random := newScene(t), rand.New(rand.NewPCG(seed, 0))
		var history []int
		for range 20 {
			c, event := computers[random.IntN(len(computers))], random.IntN(8)
			history = append(history, event)
			switch event {
			case 0:
				s.Asked(s, c, forARP)
			case 1:
				s.Sought(s, c)
			case 2:
				s.send(packetOf(c, phoneAddress, dataLen))
			case 3:
				s.restartPhone()
			case 4:
				s.isAsleep = !s.isAsleep
			case 5:
				s.offline[c] = !s.offline[c]
			case 6:
				s.refused[c] = !s.refused[c]
				s.setNetwork(throughGateway(c))
			case 7:
				s.path.Term++
				s.due = s.now
			}
			s.run(random.Int64N([]int64{500, 20_000, 300_000}[random.IntN(3)]))
		}
		if s.isAsleep { // it wakes with a request through its roots
			s.NoteLostPaths()
		}
		s.isAsleep, s.offline[nas], s.refused[nas] = false, false, false
		s.setNetwork(network.Network{})
		s.Asked(s, nas, forARP)
		s.run(identityPause + 2_000)
		if !s.hasPath(nas) {
			t.Errorf("seed %d: after the events %v, the pair is %+v", seed, history, *s.byComputer[nas])
		}
	}
}

func BenchmarkJoinedPair(b *testing.B) {
	s := newScene(b)
	s.use(nas)
	in, out := packetOf(nas, phoneAddress, dataLen), packetOf(phoneAddress, nas, dataLen)
	b.ReportAllocs()
	for b.Loop() {
		s.FromComputer(s, in)
		s.FromPhone(s, out, true)
	}
}

// After a reset, the phone keeps only the paths on which its ECHO is answered.
func TestLostEchoIsNoticed(t *testing.T) {
	for name, length := range map[string]int{"the answer is lost": echoLen, "the ECHO is lost after some data": dataLen} {
		s := newScene(t)
		s.use(nas)
		s.FromPhone(s, packetOf(phoneAddress, nas, length), true)
		clear(s.renewed)
		s.run(pausedAfter + aMoment)
		if !s.hasPath(nas) {
			t.Errorf("%s: the phone has no path", name)
		}
	}
}

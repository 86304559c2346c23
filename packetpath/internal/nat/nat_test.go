package nat

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

func TestClassify(t *testing.T) {
	for name, row := range map[string]struct {
		ports []uint16
		kind  Kind
		step  int
	}{
		"one port":                 {[]uint16{9993, 9993, 9993, 9993}, Ordinary, 0},
		"one port, two lost":       {[]uint16{0, 9993, 0, 9993}, Ordinary, 0},
		"one port, once taken":     {[]uint16{1024, 9993, 9993, 9993}, Ordinary, 0},
		"by one":                   {[]uint16{2000, 2001, 2002, 2003}, Counting, 1},
		"by two, a foreign flow":   {[]uint16{2000, 2002, 2006, 2008}, Counting, 2},
		"busy":                     {[]uint16{2000, 2003, 2005, 2012}, Counting, 1},
		"down":                     {[]uint16{2003, 2002, 2001, 2000}, Counting, -1},
		"one lost":                 {[]uint16{2000, 0, 2002, 2003}, Counting, 1},
		"the range starts again":   {[]uint16{65534, 65535, 1024, 1025}, Counting, 1},
		"an old mapping":           {[]uint16{1500, 2001, 2002, 2003}, Counting, 1},
		"random":                   {[]uint16{51234, 2817, 40001, 17000}, Random, 0},
		"random, one lost":         {[]uint16{51234, 0, 40001, 17000}, Random, 0},
		"random in a block":        {[]uint16{4100, 4110, 4400, 4200}, Random, 0},
		"no answer":                {[]uint16{0, 0, 0, 0}, Unknown, 0},
		"one answer":               {[]uint16{0, 2001, 0, 0}, Unknown, 0},
		"two answers":              {[]uint16{2000, 2001, 0, 0}, Unknown, 0},
		"one lost, and a new turn": {[]uint16{65534, 65535, 0, 1025}, Unknown, 0},
	} {
		if kind, step := Classify(row.ports); kind != row.kind || step != row.step {
			t.Errorf("%s: got %v with step %d, want %v with step %d", name, kind, step, row.kind, row.step)
		}
	}
}

func TestLast(t *testing.T) {
	for _, row := range []struct {
		ports []uint16
		step  int
		want  uint16
	}{
		{nil, 1, 5000}, {[]uint16{5002, 5000, 5001}, 1, 5002}, {[]uint16{4998, 4996}, -2, 4996}, {[]uint16{1024, 5001, 60000}, 1, 5001},
	} {
		if got := Last(5000, row.ports, row.step); got != row.want {
			t.Errorf("%v: got %d, want %d", row.ports, got, row.want)
		}
	}
}

func TestCounter(t *testing.T) {
	for name, row := range map[string]struct {
		step, own  int
		port, want uint16
		elapsed    int64
	}{
		"quiet":                 {1, 0, 5001, 5002, 3000},
		"down by two":           {-2, 0, 4998, 4996, 3000},
		"a burst of the device": {1, 0, 5030, 5031, 3000},
		"100 flows a second":    {1, 0, 5300, 5321, 3000},
		"flows of the root":     {1, 290, 5300, 5301, 3000},
		"the range starts anew": {1, 0, 1100, 1101, 3000},
		"too soon to tell":      {1, 0, 5030, 5031, 100},
		"too long ago":          {1, 0, 35000, 35001, 100_000},
		"a jump":                {1, 0, 60000, 60097, 1000},
	} {
		const start, roundTrip = 1e12, 300
		c := Counter{Step: row.step}
		c.Read(5000, roundTrip, start)
		c.Spend(row.own)
		if got := c.Read(row.port, roundTrip, start+row.elapsed); got != row.want {
			t.Errorf("%s: got port %d, want %d", name, got, row.want)
		}
	}
}

// counting is a NAT with mappings from the port of the other side to its own.
type counting struct {
	next, step, sockets int
	mapped              map[uint16][]uint16
}

func (n *counting) send(to uint16) {
	for len(n.mapped[to]) < n.sockets {
		n.mapped[to] = append(n.mapped[to], uint16(n.next))
		n.next += n.step
	}
}

func (n *counting) reading() Reading {
	return Reading{Kind: Counting, Step: n.step, Port: uint16(n.next), Sockets: n.sockets}
}

// Two NATs meet in each attempt whose window holds their foreign flows, also if those come between the packets.
func TestCountingNATsMeet(t *testing.T) {
	random, steps := rand.New(rand.NewPCG(1, 2)), []int{1, 1, 2, -1, 4}
	for range 2000 {
		var nats [2]*counting
		for i := range nats {
			nats[i] = &counting{
				next: 10_000 + random.IntN(40_000), step: steps[random.IntN(len(steps))], sockets: 1 + random.IntN(3),
				mapped: map[uint16][]uint16{},
			}
		}
		for attempt := 1; attempt <= Attempts; attempt++ {
			readings := [2]Reading{nats[0].reading(), nats[1].reading()}
			var targets [2][]uint16
			for i, n := range nats {
				targets[i] = Targets(readings[i], readings[1-i], attempt, i == 0)
				before := make([]int, len(targets[i])) // foreign flows before each packet
				for range random.IntN(windows[attempt-1] / 4) {
					before[random.IntN(2)*random.IntN(len(before))]++
				}
				for j, port := range targets[i] {
					n.next += before[j] * n.step
					n.send(port)
				}
			}
			meets := func(to uint16) bool {
				return slices.ContainsFunc(nats[0].mapped[to], func(from uint16) bool { return slices.Contains(nats[1].mapped[from], to) })
			}
			if !slices.ContainsFunc(targets[0], meets) {
				t.Fatalf("attempt %d misses: %+v", attempt, readings)
			}
		}
	}
}

func TestSearchCoversThePortsAroundTheAnchor(t *testing.T) {
	var all []uint16
	for attempt := 1; attempt <= Attempts; attempt++ {
		all = append(all, Targets(Reading{Kind: Ordinary}, Reading{Kind: Counting, Step: 2, Port: 9000, Anchor: 5000}, attempt, true)...)
	}
	for port := uint16(5000 - 2*60); port < 5000+2*180; port += 2 {
		if !slices.Contains(all, port) {
			t.Errorf("port %d is not tried", port)
		}
	}
	if len(all) != MostPorts || !slices.Contains(all, 9000) {
		t.Errorf("got %d ports, want %d with the next one", len(all), MostPorts)
	}
}

func drawReading(t *rapid.T) Reading {
	return Reading{
		Kind: Kind(rapid.IntRange(0, 3).Draw(t, "kind")), Step: rapid.IntRange(-128, 127).Draw(t, "step"),
		Port: rapid.Uint16().Draw(t, "port"), Anchor: rapid.Uint16().Draw(t, "anchor"),
		Sockets: rapid.IntRange(0, 255).Draw(t, "sockets"),
	}
}

func TestTargetsAreBounded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		own, other, attempt := drawReading(t), drawReading(t), rapid.IntRange(1, Attempts).Draw(t, "attempt")
		ports := Targets(own, other, attempt, rapid.Bool().Draw(t, "first"))
		useful := own.Kind == Counting && other.Kind == Ordinary || other.Kind == Counting && (own.Kind == Ordinary || own.Kind == Counting)
		if len(ports) > windows[attempt-1] || !useful && len(ports) > 0 {
			t.Fatalf("%d ports", len(ports))
		}
		if other.Kind == Counting && len(ports) > 0 && slices.Min(ports) < firstPort {
			t.Fatalf("port %d was guessed", slices.Min(ports))
		}
	})
}

func TestPair(t *testing.T) {
	every := func(pause, until int64) (seconds []int64) {
		for s := int64(0); s < until; s += pause {
			seconds = append(seconds, s)
		}
		return seconds
	}
	for name, row := range map[string]struct {
		relayed  []int64 // seconds
		ends     Outcome // each attempt
		attempts int
		want     Outcome
		held     int
	}{
		"direct by itself":        {[]int64{0, 1}, Trying, 0, Untried, 0},
		"a packet now and then":   {every(50, 600), Trying, 0, Untried, 0},
		"the first attempt helps": {every(1, 3), Trying, 1, Direct, 1},
		"a stray packet after it": {[]int64{0, 2, 5, 100, 200}, Trying, 1, Direct, 1},
		"the last attempt helps":  {every(1, 12), Trying, 4, Direct, 1},
		"none helps":              {every(1, 3000), Trying, 4, Failed, 0},
		"again after an hour":     {every(1, 4000), Trying, 8, Failed, 0},
		"a later conversation":    {[]int64{0, 2, 600, 602}, Trying, 2, Direct, 2},
		"random ports":            {every(1, 3000), Hopeless, 1, Hopeless, 0},
		"an older member":         {every(1, 3000), Unmeasured, 4, Unmeasured, 0},
		"no budget for a minute":  {every(1, 60), Limited, 1, Limited, 0},
	} {
		const start = 1e12
		var p Pair
		attempts, held := 0, 0
		for second := range slices.Max(row.relayed) + 100 {
			now := start + 1000*second
			if slices.Contains(row.relayed, second) && p.Relayed(now) == Try && p.Start(now) {
				attempts++
				p.End(row.ends, now)
			}
			if now >= p.ListensMs+QuietFor {
				p.Quiet(p.ListensMs)
			}
			if p.Hold(now) {
				held++
			}
		}
		if attempts != row.attempts || p.Outcome != row.want || held != row.held {
			t.Errorf("%s: %v after %d attempts, held %d times; want %v, %d, %d", name, p.Outcome, attempts, held, row.want, row.attempts, row.held)
		}
	}
}

func TestNamesAreThoseOfTheAPI(t *testing.T) {
	got := []string{
		Unknown.String(), Ordinary.String(), Counting.String(), Random.String(),
		Trying.String(), Direct.String(), Failed.String(), Hopeless.String(), Unmeasured.String(), Limited.String(),
	}
	want := []string{
		admin.NATUnknown, admin.NATOrdinary, admin.NATCounting, admin.NATRandom, admin.PredictionTrying, admin.PredictionDirect,
		admin.PredictionFailed, admin.PredictionHopeless, admin.PredictionUnmeasured, admin.PredictionLimited,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMessageSurvivesTheLink(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		address := rapid.Uint64Range(1, 1<<40-1)
		m := Message{
			Topic: Topic(rapid.IntRange(1, 3).Draw(t, "topic")),
			To:    vl1.Address(address.Draw(t, "to")), About: vl1.Address(address.Draw(t, "about")),
			IP:      netip.AddrFrom4([4]byte{192, 0, 2, rapid.Byte().Draw(t, "host")}),
			Attempt: rapid.IntRange(1, Attempts).Draw(t, "attempt"), Reading: drawReading(t),
		}
		b := m.Append(nil)
		if got, ok := Decode(append(b, "of a later version"...)); !ok || got != m || len(b) != MessageLen {
			t.Fatalf("got %+v, %v from %d bytes", got, ok, len(b))
		}
	})
}

func FuzzDecode(f *testing.F) {
	f.Add((&Message{Topic: TopicReading, IP: netip.MustParseAddr("192.0.2.1"), Attempt: 1, Reading: Reading{Kind: Counting}}).Append(nil))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, ok := Decode(b)
		if !ok {
			return
		}
		if again := m.Append(nil); !slices.Equal(again, b[:MessageLen]) {
			t.Fatalf("%x became %x", b, again)
		}
		if m.Topic == TopicReading && len(Targets(Reading{Kind: Counting}, m.Reading, m.Attempt, true)) > MostPorts {
			t.Fatalf("too many ports for %+v", m)
		}
	})
}

package judge

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func second(n int) time.Time { return time.Unix(1_000_000+int64(n), 0) }

// play returns a probe that has seen one event a second: o answers are owed, f they are forbidden, n neither, a an answer, t Take,
// r Restart, and a dot for nothing. It also returns the time of the last event.
func play(events string) (*Probe, time.Time) {
	p := &Probe{Every: time.Second}
	for i, event := range events {
		switch now := second(i); event {
		case 'o', 'f', 'n':
			p.Expect(now, event == 'o', event == 'f')
		case 'a':
			p.Answer(now)
		case 't':
			p.Take(now)
		case 'r':
			p.Restart(now)
		}
	}
	return p, second(len(events) - 1)
}

func TestProbe(t *testing.T) {
	for _, c := range []struct {
		name, events string
		outage, leak float64 // seconds
		well         bool
	}{
		{"all answers come", "oaaaa", 0, 0, true},
		{"one is lost", "oaa.a", 1, 0, true},
		{"one is late", "oaa..", 1, 0, true},
		{"two are late", "oaa...", 2, 0, false},
		{"the longest outage counts", "oa...a.a", 3, 0, true},
		{"no answer ever", "o.....", 4, 0, false},
		{"none is owed", "n.....", 0, 0, true},
		{"an outage begins when answers are owed", "na....o..a", 2, 0, true},
		{"an outage ends when none is owed", "oa...n......", 3, 0, true},
		{"the same expectation again", "oa..o..a", 5, 0, true},
		{"Take forgets an outage that has ended", "oa...ata", 1, 0, true},
		{"Take keeps an open outage", "oa..t..a", 5, 0, true},
		{"Restart cuts it", "oa..tr.a", 1, 0, true},
		{"shut out", "oaf....", 0, 0, true},
		{"one forbidden answer", "f.a...", 0, 1, true},
		{"a leak lasts from the first answer to the last", "fa..a", 0, 4, false},
		{"let in between two leaks", "faaoaf.a", 0, 2, false},
		{"Take forgets a leak that has ended", "faaa...t.a", 0, 1, false},
		{"Take keeps an open leak", "faaat.a", 0, 6, false},
	} {
		p, now := play(c.events)
		well := p.Well(now)
		outages, leak := p.Take(now)
		outage := outages[0].Length
		if outage.Seconds() != c.outage || leak.Seconds() != c.leak || well != c.well {
			t.Errorf("%s: outage %v, leak %v, well %v; want %v s, %v s, %v", c.name, outage, leak, well, c.outage, c.leak, c.well)
		}
	}
}

func TestEachOutageOverTheLimitCounts(t *testing.T) {
	pause := func(seconds int) string { return strings.Repeat(".", seconds) }
	p, now := play("oa" + pause(3) + "a" + pause(30) + "a" + pause(4) + "a" + pause(12))
	want := []Outage{{Ended: second(36), Length: 30 * time.Second}, {Ended: now, Length: 11 * time.Second, IsOpen: true}}
	if got, _ := p.Take(now); !slices.Equal(got, want) {
		t.Errorf("outages %v, want %v", got, want)
	}
}

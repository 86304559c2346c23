package world

import "testing"

func TestServedMeansAnswered(t *testing.T) {
	const asked, now = 1000, 2000
	for name, c := range map[string]struct {
		before     service
		answeredAt int64
		isInDoubt  bool
		want       service
	}{
		"a new device":           {want: service{askedAt: now}},
		"an answer":              {before: service{askedAt: asked}, answeredAt: asked + 30, want: service{isServed: true}},
		"only an earlier answer": {before: service{askedAt: asked, isServed: true}, answeredAt: asked - 1, want: service{askedAt: now}},
		"no doubt":               {before: service{isServed: true}, want: service{isServed: true}},
		"a doubt":                {before: service{isServed: true}, isInDoubt: true, want: service{askedAt: now, isServed: true}},
	} {
		got := c.before
		if asks := got.asksAgain(c.answeredAt, c.isInDoubt, now); got != c.want || asks != (c.want.askedAt != 0) {
			t.Errorf("%s: %+v, asks %v; want %+v", name, got, asks, c.want)
		}
	}
}

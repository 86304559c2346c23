package faults

import (
	"testing"
	"time"
)

func TestImpair(t *testing.T) {
	began := time.Unix(1000, 0)
	weather := []*Impairment{
		{From: []string{"a"}, To: []string{"b"}, OneWay: true, Loss: 0.3},
		{From: []string{"b"}, Loss: 0.1},
		{From: []string{"c"}, To: []string{"d"}, Queue: time.Second, began: began},
	}
	for _, c := range []struct {
		from, to string
		after    time.Duration
		loss     float64
		queued   time.Duration
	}{
		{"a", "b", 0, 0.3, 0},
		{"b", "a", 0, 0.1, 0},
		{"d", "b", 0, 0.1, 0},
		{"a", "c", time.Minute, 0, 0},
		{"c", "d", time.Second, 0, 250 * time.Millisecond},
		{"d", "c", time.Minute, 0, time.Second},
	} {
		if loss, queued := impair(weather, c.from, c.to, began.Add(c.after)); loss != c.loss || queued != c.queued {
			t.Errorf("%+v: got loss %v, queued %v", c, loss, queued)
		}
	}
}

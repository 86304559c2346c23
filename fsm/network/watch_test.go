package network

import (
	"testing"
	"time"

	"github.com/rootd/rootd/transport/vl2"
)

func TestWatchOf(t *testing.T) {
	server, guest, prints := vl2.Tag{ID: 1, Value: 1}, vl2.Tag{ID: 1, Value: 2}, vl2.Tag{ID: 2, Value: 1}
	n := &Network{
		Tags:    []Tag{{ID: 1, HasDefault: true, Default: 1}, {ID: 2, Values: []TagValue{{Value: 1, Flag: true}, {Value: 2, Flag: true}}}},
		Watches: []Watch{{server, 3600}, {prints, 600}},
	}
	for name, c := range map[string]struct {
		device Device
		want   time.Duration
	}{
		"another value":      {Device{Authorized: true, Tags: []vl2.Tag{guest}}, 0},
		"the default value":  {Device{Authorized: true}, time.Hour},
		"one of its flags":   {Device{Authorized: true, Tags: []vl2.Tag{server, {ID: 2, Value: 3}}}, 10 * time.Minute},
		"only another flag":  {Device{Authorized: true, Tags: []vl2.Tag{guest, {ID: 2, Value: 2}}}, 0},
		"its own, if longer": {Device{Authorized: true, Tags: []vl2.Tag{prints}, WatchSeconds: 7200}, 2 * time.Hour},
		"not authorized":     {Device{WatchSeconds: 600}, 0},
	} {
		if got := n.WatchOf(&c.device); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

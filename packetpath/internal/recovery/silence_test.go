package recovery

import "testing"

func TestWhichSilenceIsWidespread(t *testing.T) {
	for _, c := range []struct {
		name          string
		come, missing int
		apartMs       int64
		want          bool
	}{
		{"a few devices of a small member", 0, leastMissing - 1, 10, false},
		{"all devices of a member", 600, 300, 1, true},
		{"the usual losses of a large member", 6000, 100, 1, false},
		{"devices that are switched off one by one", 0, 100, 500, false},
	} {
		var s Silence
		now := int64(start)
		for range c.come {
			s.Note(true, now)
		}
		for range c.missing {
			now += c.apartMs
			s.Note(false, now)
		}
		if got := s.IsWidespread(now); got != c.want || s.IsWidespread(now+Patience) {
			t.Errorf("%s: widespread is %t, want %t and that it ends", c.name, got, c.want)
		}
	}
}

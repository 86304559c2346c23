package agent

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// archives returns one archive an hour, the newest first.
func archives(newest time.Time, n int) (all []Backup) {
	for i := range n {
		b := Backup{Taken: newest.Add(-time.Duration(i) * time.Hour), Index: uint64(n - i)}
		b.Name = fmt.Sprint(b.Index)
		all = append(all, b)
	}
	return all
}

func TestKeep(t *testing.T) {
	now := time.Date(2026, 11, 22, 17, 30, 0, 0, time.UTC) // a Sunday
	kept := func(k Keep, all []Backup) (out []string) {
		for i, keep := range k.choose(all, "") {
			if keep {
				out = append(out, all[i].Taken.Format("01-02 15h"))
			}
		}
		return out
	}
	tests := []struct {
		name string
		keep Keep
		n    int // hours of hourly archives
		want []string
	}{
		{"nothing there", Keep{Daily: 5}, 0, nil},
		{"the newest stays", Keep{}, 30, []string{"11-22 17h"}},
		{"last", Keep{Last: 3}, 30, []string{"11-22 17h", "11-22 16h", "11-22 15h"}},
		{"fewer than wanted", Keep{Last: 9}, 2, []string{"11-22 17h", "11-22 16h"}},
		{"hourly", Keep{Hourly: 2}, 30, []string{"11-22 17h", "11-22 16h"}},
		{"daily", Keep{Daily: 3}, 100, []string{"11-22 17h", "11-21 23h", "11-20 23h"}},
		{"weekly", Keep{Weekly: 3}, 24 * 30, []string{"11-22 17h", "11-15 23h", "11-08 23h"}},
		{"monthly", Keep{Monthly: 3}, 24 * 90, []string{"11-22 17h", "10-31 23h", "09-30 23h"}},
		{"all", Keep{Last: 1, Hourly: 2, Daily: 2, Weekly: 2, Monthly: 2}, 24 * 60, []string{"11-22 17h", "11-22 16h", "11-21 23h", "11-15 23h", "10-31 23h"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if d := cmp.Diff(tt.want, kept(tt.keep, archives(now, tt.n))); d != "" {
				t.Errorf("kept (-want +got):\n%s", d)
			}
		})
	}
}

// history is what a schedule leaves in a store.
type history struct {
	keep  Keep
	all   []Backup
	index uint64
}

func (h *history) add(at time.Time) {
	h.index += 3
	b := Backup{Name: fmt.Sprint(at.Unix(), "-", h.index), Taken: at, Index: h.index}
	h.all = append(h.all, b)
	sortBackups(h.all)
	keep := h.keep.choose(h.all, b.Name)
	h.all = slices.DeleteFunc(h.all, func(b Backup) bool {
		return !keep[slices.IndexFunc(h.all, func(o Backup) bool { return o.Name == b.Name })]
	})
}

// newest returns the log index of the n-th newest archive.
func (h *history) newest(n int) uint64 {
	all := slices.Clone(h.all)
	slices.SortFunc(all, func(x, y Backup) int { return int(y.Index) - int(x.Index) })
	return all[n-1].Index
}

// Applied every hour for four months, the rules keep what they promise, and no more.
func TestKeepForMonths(t *testing.T) {
	h := history{keep: Keep{Last: 2, Hourly: 24, Daily: 7, Weekly: 5, Monthly: 12}}
	begin := time.Date(2026, 11, 22, 17, 30, 0, 0, time.UTC)
	for i := range 24 * 120 {
		h.add(begin.Add(time.Duration(i) * time.Hour))
	}
	if n := len(h.all); n < 32 || n > 24+7+5+12 {
		t.Errorf("%d are left after 120 days", n)
	}
	if span := h.all[0].Taken.Sub(h.all[len(h.all)-1].Taken); span < 110*24*time.Hour {
		t.Errorf("the oldest is %v older than the newest", span)
	}
}

// With a wrong clock, the newest archives stay and the store does not fill up. Archives with a wrong date are removed like all others.
func TestKeepWithWrongClocks(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		last := rapid.IntRange(1, 5).Draw(t, "last")
		h := history{keep: Keep{Last: last, Daily: rapid.IntRange(0, 5).Draw(t, "daily")}}
		now, made := time.Date(2026, 11, 22, 17, 30, 0, 0, time.UTC), 0
		for _, year := range rapid.SliceOfN(rapid.SampledFrom([]int{1970, 2026, 2026, 2038}), 1, 12).Draw(t, "years") {
			for range rapid.IntRange(1, 30).Draw(t, "backups") {
				now = now.Add(time.Hour)
				h.add(now.AddDate(year-2026, 0, 0))
				made++
				for n := 1; n <= min(made, last); n++ {
					if got, want := h.newest(n), h.index-3*uint64(n-1); got != want {
						t.Fatalf("archive %d of the newest has index %d, want %d", n, got, want)
					}
				}
				if most := 2 * (last + h.keep.Daily); len(h.all) > most {
					t.Fatalf("%d archives, want at most %d", len(h.all), most)
				}
			}
		}
	})
}

func TestParseName(t *testing.T) {
	good := File{"alice.b-01234567-20261122T173000Z-i42.rootd", minArchive}
	b, ok := parseName(good)
	if !ok || b.Index != 42 || b.Cluster != "01234567" || !b.Taken.Equal(time.Date(2026, 11, 22, 17, 30, 0, 0, time.UTC)) {
		t.Errorf("%s: %+v, %v", good.Name, b, ok)
	}
	if _, ok := parseName(File{good.Name, 0}); ok {
		t.Error("an empty file passes for a backup")
	}
	for _, name := range []string{
		"", "x.rootd", "alice-0123456x-20261122T173000Z-i42.rootd", "alice-01234567-20261322T173000Z-i42.rootd", "alice-01234567-20261122T173000Z-i42.rootd.partial",
		".alice-01234567-20261122T173000Z-i42.rootd.partial", "alice-01234567-20261122T173000Z-i99999999999999999999999.rootd", "a/b-01234567-20261122T173000Z-i42.rootd",
	} {
		if _, ok := parseName(File{name, minArchive}); ok {
			t.Errorf("%q passes for a backup", name)
		}
	}
}

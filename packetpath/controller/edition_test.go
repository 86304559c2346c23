package controller

import "testing"

func TestWhichConfigurationARequestShows(t *testing.T) {
	const first, second = 1_000, 61_000 // times of two answers, with the editions 5 and 6
	for _, tc := range []struct {
		name  string
		named int64
		want  edition
	}{
		{"the latest answer", second, 6},
		{"that answer was lost", first, 5},
		{"one of another member", second + 1, unknownEdition},
		{"none", 0, closedEdition},
	} {
		var d device
		d.offer(first, 5)
		d.config.named(first)
		d.offer(second, 6)
		d.config.named(tc.named)
		if got := d.held(); got != tc.want {
			t.Errorf("%s: edition %d, want %d", tc.name, got, tc.want)
		}
	}
}

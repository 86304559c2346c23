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
		d.config.named(first, askEvery)
		d.offer(second, 6)
		d.config.named(tc.named, askEvery)
		if got := d.held(); got != tc.want {
			t.Errorf("%s: edition %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestRequestAfterAConfirmedBlock(t *testing.T) {
	const open, closed = 1_000, 31_000 // times of the two configurations
	for _, tc := range []struct {
		name              string
		named, sinceOffer int64
		want              edition
	}{
		{"it has waited in a queue", open, 3_000, closedEdition},
		{"the device has gone back to a stored configuration", open, askEvery, unknownEdition},
		{"a member that is cut off has answered since", closed + 1, 3_000, unknownEdition},
	} {
		var d device
		d.offer(open, 5)
		d.config.named(open, askEvery)
		d.offer(closed, closedEdition)
		d.confirm(closedEdition)
		d.config.named(tc.named, tc.sinceOffer)
		if got := d.held(); got != tc.want {
			t.Errorf("%s: edition %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestNewDeviceIsNotClosedOnceItIsAnswered(t *testing.T) {
	var d device
	d.config.named(0, askEvery)
	d.offer(1_000, 5)
	if got := d.held(); got != unknownEdition {
		t.Errorf("edition %d, want the unknown one: a block would count as confirmed before it is sent", got)
	}
}

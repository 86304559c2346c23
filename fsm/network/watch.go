package network

import (
	"fmt"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/vl2"
)

// InventoryLevel is the first feature level at which devices have notes, can be watched, and are remembered when they are offline.
const InventoryLevel = 6

// Limits of watches and notes.
const (
	// MinWatch is the shortest silence that can be reported. Devices send a request once a minute, and one may be lost.
	MinWatch   = 3 * time.Minute
	maxWatches = 64
	maxNote    = 500 // bytes
)

// Watch reports each device with a tag when it has been offline for some time.
type Watch struct {
	Tag     vl2.Tag
	Seconds uint32
}

// WatchOf returns for how long a device may be offline before it is reported, or 0 if it is not watched. Its own setting takes precedence.
// Among its tags, the shortest time counts.
func (n *Network) WatchOf(d *Device) time.Duration {
	if !d.Authorized {
		return 0
	}
	seconds := d.WatchSeconds
	for _, w := range n.Watches {
		if d.WatchSeconds == 0 && n.hasTag(d, w.Tag) && (seconds == 0 || w.Seconds < seconds) {
			seconds = w.Seconds
		}
	}
	return time.Duration(seconds) * time.Second
}

// hasTag reports whether a device has a value of a tag: as its own, by default, or among its flags.
func (n *Network) hasTag(d *Device, wanted vl2.Tag) bool {
	var declared Tag
	if i := slices.IndexFunc(n.Tags, func(t Tag) bool { return t.ID == wanted.ID }); i >= 0 {
		declared = n.Tags[i]
	}
	value, has := declared.Default, declared.HasDefault
	if i := slices.IndexFunc(d.Tags, func(t vl2.Tag) bool { return t.ID == wanted.ID }); i >= 0 {
		value, has = d.Tags[i].Value, true
	}
	if slices.ContainsFunc(declared.Values, func(v TagValue) bool { return v.Flag && v.Value&wanted.Value != 0 }) {
		value &= wanted.Value
	}
	return has && value == wanted.Value
}

func checkWatchTime(seconds uint32) error {
	if time.Duration(seconds)*time.Second < MinWatch {
		return fmt.Errorf("%w watch: %d s is too short, because devices report only once a minute; choose 3m or more", ErrInvalid, seconds)
	}
	return nil
}

func (n *Network) checkWatches() error {
	if len(n.Watches) > maxWatches {
		return fmt.Errorf("%w watches: %d, at most %d", ErrInvalid, len(n.Watches), maxWatches)
	}
	for i, w := range n.Watches {
		if slices.ContainsFunc(n.Watches[:i], func(other Watch) bool { return other.Tag == w.Tag }) {
			return fmt.Errorf("%w watch: tag %s is named twice", ErrInvalid, n.heldTagsText([]vl2.Tag{w.Tag}))
		}
		if err := checkWatchTime(w.Seconds); err != nil {
			return err
		}
	}
	return nil
}

func (d *Device) checkWatch() error {
	if d.WatchSeconds == 0 {
		return nil
	}
	return checkWatchTime(d.WatchSeconds)
}

func (w *wire) watch(watch *Watch) {
	w.heldTag(&watch.Tag)
	uvarint(w, &watch.Seconds)
}

func watchTimeText(seconds uint32) string {
	if seconds == 0 {
		return ""
	}
	return (time.Duration(seconds) * time.Second).String()
}

func watchesText(n *Network) string {
	return joinTexts(n.Watches, ", ", func(w Watch) string { return n.heldTagsText([]vl2.Tag{w.Tag}) + " " + watchTimeText(w.Seconds) })
}

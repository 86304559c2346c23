package controller

import (
	"math"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
)

// edition identifies what a configuration was built from: the lower half of the log index of the last change of its network, its device
// or its [dropList].
type edition uint32

const (
	unknownEdition edition = 0 // also that of a first policy's first step
	closedEdition  edition = math.MaxUint32
)

// editionOf returns the edition of a configuration that is built from a state and a list. A list may be newer than the state.
func editionOf(state *fsm.State, n *network.Network, d *network.Device, dropped *dropList) edition {
	index := max(n.Changed, d.Changed)
	if dropped != nil && dropped.gained <= state.Networks.Changed() {
		index = max(index, dropped.gained)
	}
	return edition(index)
}

// covers reports whether a configuration has the changes up to a log index.
func (e edition) covers(index uint64) bool {
	return e != unknownEdition && e != closedEdition && int32(e-edition(index)) >= 0
}

// heldConfig is the configuration that a device has shown to have. It confirms each push, and each request names the one that it holds.
type heldConfig struct {
	offeredAt     int64 // time of the latest configuration that this member has sent, ms
	namedAt       int64 // time of the configuration that its last request has named; 0: it has confirmed a push since
	offered, held edition
}

// offer records a configuration that is being sent.
func (d *device) offer(time int64, e edition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time > d.config.offeredAt {
		d.config.offeredAt, d.config.offered = time, e
	}
	if d.config.held == closedEdition && e != closedEdition { // the device does not confirm an answer
		d.config.held = unknownEdition
	}
}

// named records the time of the configuration that a request names. 0 stands for none. sinceOffer is the age of the latest offer, ms.
func (h *heldConfig) named(time, sinceOffer int64) {
	hasJustConfirmed := h.namedAt == 0 && h.held != unknownEdition && sinceOffer < confirmsWithin.Milliseconds()
	if hasJustConfirmed && time < h.offeredAt { // the request is older than the push: it has crossed it, or has waited in a queue
		return
	}
	switch time {
	case 0:
		h.held = closedEdition // no frame passes either
	case h.offeredAt:
		h.held = h.offered
	case h.namedAt: // the answer was lost. In a large network, some always are, and a wait for all devices would not end
	default:
		h.held = unknownEdition
	}
	h.namedAt = time
}

func (d *device) confirm(e edition) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.config.held, d.config.namedAt = e, 0
}

// held returns the configuration of a device, which may be nil.
func (d *device) held() edition {
	if d == nil {
		return unknownEdition
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.config.held
}

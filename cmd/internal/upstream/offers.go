package upstream

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// The install command reports the planet that it has replaced, so that an operator needs no file to set the upstream. Any holder of an
// invitation can send any planet, and whoever runs its roots would see and relay the traffic of the upstream. So a report changes no
// setting, and only a signature identifies the planet of ZeroTier.

// signer identifies the planets of one publisher.
type signer struct {
	world   uint64
	keyHash string // SHA-256 of the key that signs them
	since   uint64 // earlier versions list roots that are retired
}

// zeroTier has the facts of the planet that is built into the clients 1.14 and 1.16.
var zeroTier = signer{vl1.WorldIDEarth, "86bbb6083bf7826592d1e2b51eb568ca7c013e48df2eb14f0caa188a8166a99d", 1644592324813}

func (s signer) hasSigned(w *vl1.World) bool {
	return w.ID == s.world && w.Timestamp >= s.since && hashOfKey(w) == s.keyHash && w.Verify(&w.UpdateKey)
}

func hashOfKey(w *vl1.World) string {
	sum := sha256.Sum256(w.UpdateKey[:])
	return hex.EncodeToString(sum[:])
}

// Offer describes a planet for an operator who chooses the upstream. source completes "it comes from".
func Offer(w *vl1.World, source string) admin.PlanetOffer {
	raw := w.AppendBinary(nil)
	summary := cluster.Summary(&fsm.Planet{World: w, Raw: raw})
	return admin.PlanetOffer{PlanetSummary: *summary, Raw: raw, Source: source, IsZeroTiers: zeroTier.hasSigned(w)}
}

// offersIn returns the planets that devices have reported.
func offersIn(state *fsm.State) (all []admin.PlanetOffer) {
	for f := range records.FormerPlanets.All(records.In(state)) {
		if w, _, err := vl1.DecodeWorld(f.Planet); err == nil {
			const source = "the install command of invitation %s, run for device %s from %s at %s"
			all = append(all, Offer(w, fmt.Sprintf(source, f.Invitation, f.Device, f.From, f.At.Format(time.RFC3339))))
		}
	}
	return all
}

// NoteFormerPlanet stores the planet that a device had before its invitation, unless that adds nothing. isNewUse is false if the request
// has not let the device in, and so may be about the device of somebody else.
func (n *Node) NoteFormerPlanet(ctx context.Context, f *records.FormerPlanet, isNewUse bool) error {
	return n.records.EditIfNeeded(ctx, "note the former planet of a device", func(tx *records.Tx) error {
		return noteFormer(tx, zeroTier, *f, isNewUse)
	})
}

// trustedKey is the key of the record with the newest planet of the trusted signer. Other planets cannot take its place.
const trustedKey = "zerotier"

func noteFormer(tx *records.Tx, trusted signer, f records.FormerPlanet, isNewUse bool) error {
	w, _, err := vl1.DecodeWorld(f.Planet)
	if err != nil {
		return err
	}
	if tx.State.Feature() < records.FormerPlanets.Level {
		return nil
	}
	var isWanted bool
	if trusted.hasSigned(w) {
		f.Key, isWanted = trustedKey, isNewerThanStored(tx, w)
	} else {
		f.Key = fmt.Sprintf("%016x-%.32s", w.ID, hashOfKey(w))
		isWanted = isNewUse && hasRoomFor(tx, &f)
	}
	if !isWanted {
		return nil
	}
	if _, err := checkPlanet(tx.State, f.Planet); err != nil { // last, because it is slow
		return err
	}
	f.Planet = w.AppendBinary(nil)
	records.FormerPlanets.Put(tx, &f)
	return nil
}

func isNewerThanStored(tx *records.Tx, w *vl1.World) bool {
	stored := records.FormerPlanets.Get(tx, trustedKey)
	if stored == nil {
		return true
	}
	old, _, err := vl1.DecodeWorld(stored.Planet)
	return err != nil || w.Timestamp > old.Timestamp
}

// hasRoomFor reports whether an unknown planet is stored. None is ever replaced, so devices can cause only a few entries in the log.
func hasRoomFor(tx *records.Tx, f *records.FormerPlanet) bool {
	room := records.FormerPlanets.Limit - 1
	for other := range records.FormerPlanets.All(tx) {
		if other.Key == trustedKey {
			continue
		}
		if other.Key == f.Key || other.Invitation == f.Invitation {
			return false
		}
		room--
	}
	return room > 0
}

package upstream

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

// offeredPlanet is a newer planet that a foreign root has sent.
type offeredPlanet struct {
	root vl1.Address
	own  bool // it is a version of the cluster's own planet
	raw  []byte
}

const (
	recordEvery  = time.Second
	recordWithin = 10 * time.Second

	// A speaker that no root answers is replaced. The roots may be down for all members, so each further change waits twice as long.
	firstRelief, longestRelief = deafAfter * time.Millisecond, 16 * time.Minute

	examineAgain = 5 * time.Minute // after a root of the own planet gave no answer
)

// recorder writes to the log what the cluster learns by itself. It belongs to one goroutine.
type recorder struct {
	*Node
	reliefAt    time.Time // no speaker is replaced for lack of answers before
	reliefPause time.Duration
	examined    map[vl1.Address]examination
}

// examination is the last look at another root of the own planet.
type examination struct {
	version string    // "": no answer
	at      time.Time // zero: never
}

// record runs a recorder until ctx ends.
func (n *Node) record(ctx context.Context) {
	r := &recorder{Node: n, examined: map[vl1.Address]examination{}}
	for wait.Tick(ctx, recordEvery) {
		if err := r.step(ctx); err != nil && ctx.Err() == nil {
			n.log.Warn("a change of the upstream is not in the log", "error", err)
		}
	}
}

func (r *recorder) step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recordWithin)
	defer cancel()
	select {
	case offer := <-r.planets:
		return r.takePlanet(ctx, offer)
	default:
	}
	state := r.cluster.View().State()
	if state.Feature() < fsm.KindDocument.Level() || !r.cluster.IsLeader() {
		return nil
	}
	return errors.Join(r.nameSpeaker(ctx, state), r.findForeignRoots(ctx, state))
}

func (r *recorder) takePlanet(ctx context.Context, offer offeredPlanet) error {
	if offer.own {
		r.cluster.Roots.Take(ctx, offer.root, offer.raw)
		return nil
	}
	next, err := checkPlanet(r.cluster.View().State(), offer.raw)
	if err == nil {
		err = r.updateSettings(ctx, "update the foreign planet", func(s *settings) error {
			if held := s.World(); held != nil && held.ReplacedBy(next) == nil {
				s.SetPlanet(offer.raw, r.date())
			}
			return nil
		})
	}
	if err == nil {
		r.log.Info("a newer foreign planet is taken", "root", offer.root.String())
	}
	return err
}

// nameSpeaker keeps the speaker in the log, so that the role does not go back to a member that returns.
func (r *recorder) nameSpeaker(ctx context.Context, state *fsm.State) error {
	named := r.settingsIn(state)
	if !named.On() {
		return nil
	}
	members := r.membersIn(state)
	next := members.speaker
	switch report := r.currentReport(); {
	case report == nil || report.Speaker != next:
	case len(report.via) > 0:
		r.reliefPause = 0
	case report.Deaf && time.Now().After(r.reliefAt):
		r.reliefPause = wait.Backoff{First: firstRelief, Max: longestRelief}.Next(r.reliefPause)
		r.reliefAt, next = time.Now().Add(r.reliefPause), members.after(next)
	}
	if next == named.Speaker {
		return nil
	}
	return r.updateSettings(ctx, "name the speaker", func(s *settings) error {
		s.Speaker = next
		return nil
	})
}

// findForeignRoots notes which other roots of the own planet are not a rootd. It looks at each once, and again if its version changes.
func (r *recorder) findForeignRoots(ctx context.Context, state *fsm.State) error {
	if state.Planet == nil {
		return nil
	}
	known, foreign := r.settingsIn(state).Foreign, map[vl1.Address]string{}
	for i := range state.Planet.World.Roots {
		root := &state.Planet.World.Roots[i]
		a := root.Identity.Address
		version, isForeign := known[a]
		if a != state.Cluster.Root.Address && r.mustExamine(a, version, isForeign) {
			if found, answered := r.examine(ctx, root); answered {
				version, isForeign = found, found != ""
			}
		}
		if isForeign {
			foreign[a] = version
		}
	}
	if maps.Equal(known, foreign) {
		return nil
	}
	return r.updateSettings(ctx, "note the foreign roots of the planet", func(s *settings) error {
		s.Foreign = foreign
		return nil
	})
}

func (r *recorder) mustExamine(a vl1.Address, version string, isForeign bool) bool {
	last := r.examined[a]
	due := last.at.IsZero() || time.Since(last.at) > examineAgain
	if !isForeign {
		return due && last.version == ""
	}
	present := r.currentReport().root(a).Version
	return present != "" && present != version && (due || present != last.version)
}

// examine returns the version of a root that is not a rootd, and "" for a rootd.
func (r *recorder) examine(ctx context.Context, root *vl1.Root) (foreignVersion string, answered bool) {
	answering := r.cluster.Roots.Answering()
	i := slices.IndexFunc(answering, func(e netip.AddrPort) bool { return slices.Contains(root.Endpoints, e) })
	if i < 0 {
		return "", false
	}
	a, err := r.prober.Examine(ctx, root.Identity, answering[i])
	if err != nil {
		r.examined[root.Identity.Address] = examination{at: time.Now()}
		return "", false
	}
	version := versionText(a.Major, a.Minor, a.Revision)
	r.examined[root.Identity.Address] = examination{version, time.Now()}
	if a.Report != nil || a.Major == 0 { // the report of a rootd may get lost
		return "", true
	}
	return version, true
}

func versionText(major, minor uint8, revision uint16) string {
	return fmt.Sprintf("%d.%d.%d", major, minor, revision)
}

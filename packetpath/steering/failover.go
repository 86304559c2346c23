package steering

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

const failoversTimeout = 500 * time.Millisecond

// failovers sums the reports of all members about the failovers of the last hour, the latest first. It calls the other members only if this
// member has a report itself.
func (s *Steering) failovers(ctx context.Context) []admin.Rescue {
	own := s.failover.Reports()
	if len(own) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, failoversTimeout)
	defer cancel()
	state := s.cluster.View().State()
	theirs := make([][]packetpath.FailoverReport, len(state.Members))
	var wg sync.WaitGroup
	for i := range state.Members {
		m := &state.Members[i]
		if m.ID == s.cluster.ID() || m.Status != fsm.StatusUp {
			continue
		}
		wg.Go(func() {
			// A member that does not answer may be failing, too. The reports of the others are still useful.
			if reports, err := callFailovers.Ask(ctx, s.cluster.Calls, m.ID, cluster.None{}); err == nil {
				theirs[i] = reports
			}
		})
	}
	wg.Wait()
	return sum(state, own, slices.Concat(append(theirs, own)...))
}

// sum adds up the shares of all members for each failover in own.
func sum(state *fsm.State, own, all []packetpath.FailoverReport) (sums []admin.Rescue) {
	for _, o := range own {
		s := admin.Rescue{Restored: o.Dead == 0, Epoch: o.Epoch, Member: state.MemberName(o.Dead)}
		if o.At != 0 {
			s.At = time.UnixMilli(o.At).UTC()
		}
		for i := range all {
			if r := &all[i]; r.Dead == o.Dead && r.Epoch == o.Epoch {
				s.Peers += r.Peers
				s.Pushed += r.Pushed
				s.Arrived += r.Arrived
				s.Elsewhere += r.Elsewhere
				s.GivenUp += r.GivenUp
				s.Waiting += r.Waiting()
			}
		}
		if !s.Restored || s.Peers > 0 {
			sums = append(sums, s)
		}
	}
	return sums
}

// Awaited returns how many peers of failed members still have to arrive at this member.
func (s *Steering) Awaited() (n int) {
	if s.failover == nil {
		return 0
	}
	for _, r := range s.failover.Reports() {
		n += r.Waiting()
	}
	return n
}

const epochPoll = 20 * time.Millisecond

// reconnect contacts the peers that this member served before it started. After a takeover of another root, its clients are in a file,
// which is removed afterwards.
func (s *Steering) reconnect(ctx context.Context) {
	file := filepath.Join(s.dir.Path, datadir.FilePeers)
	known, err := readKnownPeers(file)
	if err != nil {
		s.log.Error("cannot read the devices of the root that was taken over; they return when they send their next HELLO", "error", err)
	}
	// Other members may serve these peers by now. The local log is up to date once it has this member's new epoch.
	if !wait.Until(ctx, epochPoll, func() bool { return s.cluster.Epoch() != 0 }) {
		return
	}
	answered, err := s.root.Reconnect(ctx, known)
	if err != nil {
		return // rootd stops; the next start tries again
	}
	if answered > 0 {
		s.log.Info("devices of the last run have answered", "peers", answered)
	}
	if err := safefs.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("file not removed", "error", err)
	}
}

func readKnownPeers(file string) ([]packetpath.KnownPeer, error) {
	b, err := safefs.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return packetpath.DecodeKnownPeers(b)
}

package steering

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/wait"
)

const epochPoll = 20 * time.Millisecond

// reconnect contacts the peers that this member served before it started. The clients of a root that was taken over are in a file until
// then.
func (s *Steering) reconnect(ctx context.Context) {
	file := filepath.Join(s.dir.Path, datadir.FilePeers)
	known, err := readKnownPeers(file)
	if err != nil {
		s.log.Error("cannot read the clients of the root that was taken over; they return when they send their next HELLO", "error", err)
	}
	// Other members may serve the peers of this one by now. The log is complete here once it has this incarnation.
	if !wait.Until(ctx, epochPoll, func() bool { return s.cluster.Epoch() != 0 }) {
		return
	}
	answered, err := s.root.Reconnect(ctx, known)
	if err != nil {
		return // rootd stops; the next start tries again
	}
	if answered > 0 {
		s.log.Info("peers of the last run have answered", "peers", answered)
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("file not removed", "error", err)
	}
}

func readKnownPeers(file string) ([]packetpath.KnownPeer, error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return packetpath.DecodeKnownPeers(b)
}

package backup

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
)

// unusable reports whether an error is one of the archive, and not of the way to it.
func unusable(err error) bool {
	for _, kind := range []error{snapshot.ErrDamaged, snapshot.ErrForeign, snapshot.ErrSealed, errNotGenuine, fs.ErrNotExist} {
		if errors.Is(err, kind) {
			return true
		}
	}
	return false
}

// openArchive reads the metadata of an archive in a store, and compares them with its name.
func openArchive(ctx context.Context, s agent.Store, name string) (*snapshot.Archive, io.Closer, error) {
	r, err := s.Open(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	a, err := snapshot.Open(bufio.NewReaderSize(r, 1<<16))
	if err == nil {
		err = checkName(name, a.Meta())
	}
	if err != nil {
		_ = r.Close()
		return nil, nil, err
	}
	return a, r, nil
}

// verifiedState reads an archive to its end, and returns its state without the peers. Reading less is not enough: networks and records
// are complete only at the end.
func verifiedState(a *snapshot.Archive) (state *fsm.State, err error) {
	keep := func(s *fsm.State) error {
		state = s
		return nil
	}
	err = a.Peers(keep, nil)
	return state, err
}

// readLine returns the history of an archive by its content.
func readLine(ctx context.Context, s agent.Store, name string) (line, error) {
	a, closer, err := openArchive(ctx, s, name)
	if err != nil {
		return line{}, err
	}
	defer closer.Close()
	if m := a.Meta(); !m.Signable() { // such a state has no records, and so no branch
		return line{cluster: m.Cluster.ID[:8], epoch: m.Cluster.Epoch}, nil
	}
	state, err := verifiedState(a)
	if err != nil {
		return line{}, err
	}
	return lineOf(state), nil
}

// checkOrigin is [Trust.Check] for an archive in a history. Once a history is signed, anybody could have added an archive that is not.
func (h *history) checkOrigin(t *Trust, name string, a *snapshot.Archive, s *fsm.State) (Origin, error) {
	origin, err := t.Check(name, a, s)
	if from := h.signedFrom(); err == nil && origin == Unsigned && from != 0 && s.Index > from {
		return "", notGenuine("it has no signature, although earlier backups of its history have one")
	}
	return origin, err
}

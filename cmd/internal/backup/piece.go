package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
)

// piece is a file with all changes after one index of the log, up to another. Pieces are in the folder .changes of a store, and may
// overlap. Each is named CLUSTER-TIME-eEPOCH-iFROM-TO-MARK.changes, with -hHISTORY after the epoch if its history began with a rollback
// or a clone.
//
// The file has pieceMagic, a nonce of 12 bytes, and a series of [fsm.Delta], encrypted with AES-256-GCM under [records.Key]. Its name is
// the additional data. A reader applies a delta only to the state with its first mark, and checks the second, so it notices a gap.
type piece struct {
	cluster  string // the first 8 digits of its ID
	epoch    string
	branch   string    // see [line]
	began    time.Time // of the first change, in whole seconds
	from, to uint64
	after    fsm.Mark
	size     int64 // in the list of the store
}

const (
	pieceMagic = "rootdchg\x01"
	pieceTime  = "20060102T150405Z"
	maxPiece   = 2 * journalBurst
)

func (p *piece) name() string {
	history := p.epoch
	if p.branch != "" {
		history += "-h" + p.branch
	}
	return fmt.Sprintf("%s-%s-e%s-i%d-%d-%x.changes", p.cluster, p.began.Format(pieceTime), history, p.from, p.to, p.after)
}

func (p *piece) history() string {
	return line{cluster: p.cluster, epoch: p.epoch, branch: p.branch}.name()
}

var pieceName = regexp.MustCompile(`^([0-9a-f]{8})-(\d{8}T\d{6}Z)-e([0-9a-f.]+)(?:-h([0-9a-f]{8}))?-i(\d+)-(\d+)-([0-9a-f]{16})\.changes$`)

func parsePiece(name string) (p piece, ok bool) {
	m := pieceName.FindStringSubmatch(name)
	if m == nil {
		return p, false
	}
	// If a part is out of range, the names differ.
	p.cluster, p.epoch, p.branch = m[1], m[3], m[4]
	p.began, _ = time.Parse(pieceTime, m[2])
	p.from, _ = strconv.ParseUint(m[5], 10, 64)
	p.to, _ = strconv.ParseUint(m[6], 10, 64)
	_, _ = hex.Decode(p.after[:], []byte(m[7]))
	return p, p.name() == name && p.from < p.to
}

// listPieces returns the pieces of a cluster, sorted.
func listPieces(ctx context.Context, s agent.Store, cluster string) (all []piece, err error) {
	files, err := s.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list changes: %w", err)
	}
	for _, f := range files {
		if p, ok := parsePiece(f.Name); ok && strings.HasPrefix(cluster, p.cluster) {
			p.size = f.Size
			all = append(all, p)
		}
	}
	sortPieces(all)
	return all, nil
}

// sortPieces sorts pieces by their beginning, and a longer one before those that it covers.
func sortPieces(all []piece) {
	slices.SortFunc(all, func(a, b piece) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(b.to, a.to)) })
}

func sizeOf(all []piece) (bytes int64) {
	for i := range all {
		bytes += all[i].size
	}
	return bytes
}

func ofEpoch(all []piece, epoch string) []piece {
	return slices.DeleteFunc(slices.Clone(all), func(p piece) bool { return p.epoch != epoch })
}

func (p *piece) write(ctx context.Context, s agent.Store, key records.Key, changes []change) error {
	size := 0
	for i := range changes {
		size += changes[i].Size()
	}
	text := make([]byte, 0, size)
	for i := range changes {
		text = changes[i].Append(text)
	}
	return writeSealed(ctx, s, key, p.name(), text)
}

// writeSealed writes a file that only the root can read, change or rename.
func writeSealed(ctx context.Context, s agent.Store, key records.Key, name string, text []byte) error {
	return s.Put(ctx, name, func(w io.Writer) error {
		_, err := w.Write(append([]byte(pieceMagic), key.Seal(name, text)...))
		return err
	})
}

// sealedSize returns the size of the file that [writeSealed] makes.
func sealedSize(text []byte) int64 {
	const nonceAndTag = 12 + 16
	return int64(len(pieceMagic) + nonceAndTag + len(text))
}

// errDamaged is wrapped if a piece was read to its end, and is not what was written.
var errDamaged = errors.New("is damaged")

// lost reports whether an error is one of a piece or a head, and not of the way to it.
func lost(err error) bool { return errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) }

func readSealed(ctx context.Context, s agent.Store, key records.Key, name string, limit int64) ([]byte, error) {
	r, err := s.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	file, err := io.ReadAll(io.LimitReader(r, limit))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	sealed, known := bytes.CutPrefix(file, []byte(pieceMagic))
	text, err := key.Open(name, sealed)
	if err != nil || !known {
		return nil, fmt.Errorf("%s %w", name, errDamaged)
	}
	return text, nil
}

func (p *piece) read(ctx context.Context, s agent.Store, key records.Key) ([]fsm.Delta, error) {
	text, err := readSealed(ctx, s, key, p.name(), maxPiece)
	if err != nil {
		return nil, err
	}
	deltas, err := fsm.ReadDeltas(text)
	if errors.Is(err, fsm.ErrTooNew) {
		return nil, p.tooNew(err)
	}
	return deltas, err
}

// tooNew returns the error for a piece that needs a later version. It is no gap, because giving up its changes is never the remedy.
func (p *piece) tooNew(why error) error {
	return &snapshot.Error{
		Err: snapshot.ErrTooNew, Why: fmt.Sprintf("%s: %v", p.name(), why),
		Fix: "the backup is not damaged: use the rootctl of the version that the cluster has run",
	}
}

// readAhead is how many pieces are read at the same time.
const readAhead = 16

// readPieces reads pieces at the same time.
func readPieces(ctx context.Context, s agent.Store, key records.Key, all []piece) ([][]fsm.Delta, []error) {
	deltas, errs := make([][]fsm.Delta, len(all)), make([]error, len(all))
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() { deltas[i], errs[i] = all[i].read(ctx, s, key) })
	}
	wg.Wait()
	return deltas, errs
}

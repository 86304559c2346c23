package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot/agent"
)

// piece is a file with all changes after one index of the log, up to another. docs/snapshot-format.md has its format.
type piece struct {
	cluster  string // the first 8 digits of its ID
	epoch    string
	began    time.Time // of the first change, in whole seconds
	from, to uint64
	after    fsm.Mark
}

const (
	pieceMagic = "rootdchg\x01"
	pieceTime  = "20060102T150405Z"
	maxPiece   = 2 * journalBurst
)

func (p *piece) name() string {
	return fmt.Sprintf("%s-%s-e%s-i%d-%d-%x.changes", p.cluster, p.began.Format(pieceTime), p.epoch, p.from, p.to, p.after)
}

var pieceName = regexp.MustCompile(`^([0-9a-f]{8})-(\d{8}T\d{6}Z)-e([0-9a-f.]+)-i(\d+)-(\d+)-([0-9a-f]{16})\.changes$`)

func parsePiece(name string) (p piece, ok bool) {
	m := pieceName.FindStringSubmatch(name)
	if m == nil {
		return p, false
	}
	// If a part is out of range, the names differ.
	p.cluster, p.epoch = m[1], m[3]
	p.began, _ = time.Parse(pieceTime, m[2])
	p.from, _ = strconv.ParseUint(m[4], 10, 64)
	p.to, _ = strconv.ParseUint(m[5], 10, 64)
	_, _ = hex.Decode(p.after[:], []byte(m[6]))
	return p, p.name() == name && p.from < p.to
}

// listPieces returns the pieces of a cluster, by their beginning, and a longer one before those that it covers.
func listPieces(ctx context.Context, s agent.Store, cluster string) (all []piece, err error) {
	files, err := s.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("list changes: %w", err)
	}
	for _, f := range files {
		if p, ok := parsePiece(f.Name); ok && strings.HasPrefix(cluster, p.cluster) {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b piece) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(b.to, a.to)) })
	return all, nil
}

func ofEpoch(all []piece, epoch string) []piece {
	return slices.DeleteFunc(slices.Clone(all), func(p piece) bool { return p.epoch != epoch })
}

func (p *piece) write(ctx context.Context, s agent.Store, key records.Key, changes []change) error {
	var text []byte
	for i := range changes {
		text = changes[i].Append(text)
	}
	return s.Put(ctx, p.name(), func(w io.Writer) error {
		_, err := w.Write(append([]byte(pieceMagic), key.Seal(p.name(), text)...))
		return err
	})
}

// errDamaged is wrapped if a piece was read to its end, and is not what was written.
var errDamaged = errors.New("is damaged")

func (p *piece) read(ctx context.Context, s agent.Store, key records.Key) ([]fsm.Delta, error) {
	r, err := s.Open(ctx, p.name())
	if err != nil {
		return nil, err
	}
	defer r.Close()
	file, err := io.ReadAll(io.LimitReader(r, maxPiece))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", p.name(), err)
	}
	sealed, known := bytes.CutPrefix(file, []byte(pieceMagic))
	text, err := key.Open(p.name(), sealed)
	if err != nil || !known {
		return nil, fmt.Errorf("%s %w", p.name(), errDamaged)
	}
	return fsm.ReadDeltas(text)
}

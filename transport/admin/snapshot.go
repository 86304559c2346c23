package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"
)

// Snapshots is implemented by a [Source] that can return its whole state.
type Snapshots interface {
	// Snapshot writes a [SnapshotHead] as a line of JSON, and then the state in the snapshot format of package fsm. The state comes
	// from the leader and contains every change that was acknowledged before. With stale it is that of this member. After the
	// first byte, an error aborts the answer.
	Snapshot(ctx context.Context, stale bool, w io.Writer) error
	// NoteBackup records a verified backup in the log.
	NoteBackup(ctx context.Context, b Backup) (*Backups, error)
	Backups(ctx context.Context) (*Backups, error)
}

// SnapshotHead precedes a state.
type SnapshotHead struct {
	Meta  json.RawMessage `json:"meta"`  // metadata for an archive, as defined by package snapshot; without secrets
	Bytes int64           `json:"bytes"` // approximate size of the state
}

// Backup is an archive that was written and verified.
type Backup struct {
	Taken     time.Time `json:"taken"`
	Index     uint64    `json:"index"` // log index of the state in it
	Where     string    `json:"where"` // a label, up to 64 bytes
	Identity  bool      `json:"identity"`
	Authority bool      `json:"authority"`
	// PlanetKey is the SHA-256 of the public half of the planet's signing key, if the archive holds that key; hexadecimal.
	PlanetKey string `json:"planet_key,omitempty"`
}

// Backups lists the backups that the log has recorded.
type Backups struct {
	Last *Backup `json:"last"` // nil = none
	Key  *Backup `json:"key"`  // newest backup with a planet key; nil = none
	// PlanetKey identifies the key of the current planet, as in Backup. "" = no planet is published.
	PlanetKey string    `json:"planet_key"`
	KeySafe   bool      `json:"key_safe"` // Key holds the key of the current planet
	Time      time.Time `json:"time"`     // time of the log
}

type snapshotRequest struct {
	Stale     bool `query:"stale"`
	MaxFormat int  `query:"max_format"` // the newest state format that the client reads
}

var (
	snapshot = stream("GET /v1/snapshot", "take snapshot",
		"The whole state; with stale, as this server has it; refused if its [format](internals/backup-and-restore.md#the-format) is above max_format",
		"a line `SnapshotHead`, then the state",
		func(s *Server, from Snapshots, q *snapshotRequest, w http.ResponseWriter, r *http.Request) error {
			out := &deadlineWriter{w: w, rc: http.NewResponseController(w)}
			err := from.Snapshot(r.Context(), q.Stale, &formatGuard{out: out, limit: q.formatLimit(r)})
			if err != nil && out.begun {
				s.log.Warn("admin request failed", "request", "take snapshot", "error", err)
				panic(http.ErrAbortHandler) // the client must notice
			}
			return err
		})
	backups    = plain("GET /v1/backups", "list backups", "The backups that the log has recorded", Snapshots.Backups)
	noteBackup = value("POST /v1/backups", "note backup", "Record a verified backup in the log", Snapshots.NoteBackup)
)

// deadlineWriter gives each write its own deadline. A state that a client does not read occupies memory.
type deadlineWriter struct {
	w     http.ResponseWriter
	rc    *http.ResponseController
	begun bool
}

func (p *deadlineWriter) Write(b []byte) (int, error) {
	if !p.begun {
		p.w.Header().Set("Content-Type", "application/octet-stream")
		p.begun = true
	}
	if err := p.rc.SetWriteDeadline(time.Now().Add(maxPause)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	return p.w.Write(b)
}

// Snapshot returns the head and the state. The state ends with [io.EOF] only if it is complete. The caller closes it.
// The member refuses a state whose format is too new for this version.
func (c *Client) Snapshot(ctx context.Context, stale bool) (*SnapshotHead, io.ReadCloser, error) {
	body, err := snapshot.route.open(ctx, c, &snapshotRequest{Stale: stale, MaxFormat: maxStateFormat})
	if err != nil {
		return nil, nil, err
	}
	r := bufio.NewReaderSize(body, 1<<18)
	head := new(SnapshotHead)
	line, err := r.ReadSlice('\n')
	if err == nil {
		err = json.Unmarshal(line, head)
	}
	if err != nil {
		_ = body.Close()
		return nil, nil, &Error{What: "take snapshot", Why: "answer not understood: " + err.Error(), Hint: "rootctl and rootd may be of different versions: compare rootctl version"}
	}
	return head, stateBody{r, body}, nil
}

type stateBody struct {
	r *bufio.Reader
	io.Closer
}

func (s stateBody) Read(b []byte) (int, error) {
	n, err := s.r.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = &Error{What: "take snapshot", Why: "the state was cut short: " + err.Error(), Hint: "rootd may have stopped, or lost the leader: see rootctl status, and try again"}
	}
	return n, err
}

func (c *Client) NoteBackup(ctx context.Context, b Backup) (*Backups, error) {
	return noteBackup.do(ctx, c, &b)
}

func (c *Client) Backups(ctx context.Context) (*Backups, error) { return backups.do(ctx, c, &none{}) }

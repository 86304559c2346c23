// Package geodb gives all members of a cluster one geo database.
//
// The log has only its hash. The member that was given the file keeps it in its data directory, and the others fetch it from any member that
// has it. If it came from a URL, the leader downloads it again every day.
package geodb

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/transfer"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/geo/mmdb"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/wait"
)

const (
	checkEvery   = 500 * time.Millisecond
	refreshEvery = 24 * time.Hour
	refreshRetry = time.Hour
	fetchRetry   = 5 * time.Second
)

func chosenIn(s *fsm.State) *records.Geo { return records.GeoDatabase.Read(records.In(s)) }

// Keeper keeps the database of the cluster in a member's data directory.
type Keeper struct {
	cluster *cluster.Cluster
	records *records.Editor
	key     records.Key
	path    string
	log     *slog.Logger

	changing chan struct{}          // a lock for the file
	held     atomic.Pointer[string] // SHA-256 of the file; "": there is none
	trouble  atomic.Pointer[string]
}

var _ admin.GeoDatabases = (*Keeper)(nil)

// New returns a keeper. Call it before the cluster runs.
func New(c *cluster.Cluster, root *vl1.SecretIdentity, log *slog.Logger) *Keeper {
	k := &Keeper{
		cluster: c, records: records.NewEditor(c), key: records.NewKey(root), path: filepath.Join(c.DataDir(), datadir.FileGeo), log: log,
		changing: make(chan struct{}, 1),
	}
	k.held.Store(new(""))
	k.trouble.Store(new(""))
	databases.Serve(c, k.open)
	return k
}

// Status returns the database of the cluster, or nil, and why this member lacks it or cannot refresh it.
func (k *Keeper) Status() (_ *admin.GeoDatabase, trouble string) {
	c := chosenIn(k.cluster.View().State())
	if c.SHA256 == "" {
		return nil, ""
	}
	return &c.GeoDatabase, *k.trouble.Load()
}

// Run makes the file follow the log, until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	if file, err := safefs.Open(k.path); err == nil {
		sum := sha256.New()
		_, _ = io.Copy(sum, file) // after an error, the hash is not the one in the log
		_ = file.Close()
		k.held.CompareAndSwap(k.held.Load(), new(hex.EncodeToString(sum.Sum(nil))))
	}
	var notBefore time.Time // the next download
	view := k.cluster.View()
	for seen := view.State(); view.Poll(ctx, seen, checkEvery); {
		if seen = view.State(); k.cluster.Epoch() == 0 || k.cluster.Behind() {
			continue
		}
		err := k.follow(ctx)
		c := chosenIn(k.cluster.View().State())
		if due := err != nil || time.Since(c.Downloaded).Abs() > refreshEvery; due && c.URL != nil && k.cluster.IsLeader() {
			if time.Now().Before(notBefore) {
				wait.For(ctx, fetchRetry)
				continue
			}
			notBefore, err = time.Now().Add(refreshRetry), k.refresh(ctx, c)
		}
		if k.note(err); err != nil {
			wait.For(ctx, fetchRetry)
		}
	}
	return nil
}

func (k *Keeper) note(err error) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	if before := k.trouble.Swap(&text); text != "" && *before == "" {
		k.log.Warn("geo database of the cluster not updated", "error", text)
	}
}

func (k *Keeper) lock(ctx context.Context) (unlock func(), err error) {
	select {
	case k.changing <- struct{}{}:
		return func() { <-k.changing }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// follow gets the database that the log names, or removes the file if it names none.
func (k *Keeper) follow(ctx context.Context) error {
	unlock, err := k.lock(ctx)
	if err != nil {
		return nil //nolint:nilerr // rootd is stopping
	}
	defer unlock()
	c := chosenIn(k.cluster.View().State())
	if c.SHA256 == *k.held.Load() {
		return nil
	}
	var file []byte
	if c.SHA256 != "" {
		if file, err = k.fetch(ctx, c); err != nil {
			return err
		}
	}
	return k.store(file, c.SHA256)
}

// store replaces the file, or removes it if the hash is empty.
func (k *Keeper) store(file []byte, hash string) (err error) {
	if hash != "" {
		err = datadir.WriteFile(k.path, file, 0o600)
	} else if err = safefs.Remove(k.path); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err == nil {
		k.held.Store(&hash)
		k.cluster.ReloadDatabase()
	}
	return err
}

func (k *Keeper) refresh(ctx context.Context, c *records.Geo) error {
	link, err := records.GeoDatabase.Open(k.key, "", c.URL)
	if err != nil {
		return err
	}
	file, err := download(ctx, string(link), time.Now())
	if err == nil {
		_, err = k.choose(ctx, file, *c, true)
	}
	return err
}

const whatSet = "set the geo database"

// SetGeoDatabase implements [admin.GeoDatabases].
func (k *Keeper) SetGeoDatabase(ctx context.Context, q *admin.GeoDatabaseFile) (*admin.GeoDatabase, error) {
	var source records.Geo
	var file []byte
	var err error
	if q.FromURL {
		source, file, err = k.fromURL(ctx, q.Body)
	} else {
		file, err = unpack(q.Body)
	}
	if err != nil {
		return nil, admin.Refuse(whatSet, err.Error(), "")
	}
	return k.choose(ctx, file, source, false)
}

func (k *Keeper) fromURL(ctx context.Context, body io.Reader) (source records.Geo, file []byte, err error) {
	const maxURL = 4 << 10
	text, err := io.ReadAll(io.LimitReader(body, maxURL+1))
	link, _ := input.Word(text) // empty if it is no text
	u, urlErr := url.Parse(link)
	if err != nil || urlErr != nil || len(text) > maxURL || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return source, nil, errors.New("that is not a URL with https:// or http://")
	}
	source.Host, source.URL = u.Host, records.GeoDatabase.Seal(k.key, "", []byte(link))
	file, err = download(ctx, link, time.Now())
	return source, file, err
}

var errOtherSource = errors.New("an operator has chosen another source")

// choose makes a file the database of the cluster. A refresh gives way if an operator has chosen another source meanwhile.
func (k *Keeper) choose(ctx context.Context, file []byte, source records.Geo, refresh bool) (*admin.GeoDatabase, error) {
	db, err := mmdb.Parse(file)
	if err != nil {
		return nil, admin.Refuse(whatSet, err.Error(), "use a City database in the MaxMind format, such as GeoLite2 City or DB-IP City Lite")
	}
	unlock, err := k.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	next := &records.Geo{SHA256: hex.EncodeToString(db.SHA256[:]), URL: source.URL, Downloaded: time.Now().UTC().Truncate(time.Second)}
	next.GeoDatabase = admin.GeoDatabase{Hash: db.Short(), Type: db.Type, Built: db.Built, Bytes: int64(db.Size), Host: source.Host}
	if err := datadir.CheckWritable(k.cluster.DataDir()); err != nil {
		return nil, err
	}
	err = k.records.Edit(ctx, whatSet, func(tx *records.Tx) error {
		if refresh && string(records.GeoDatabase.Read(tx).URL) != string(source.URL) {
			return errOtherSource
		}
		records.GeoDatabase.Put(tx, next)
		return nil
	})
	if errors.Is(err, errOtherSource) {
		return &chosenIn(k.records.State()).GeoDatabase, nil
	} else if err != nil {
		return nil, err
	}
	if err := k.store(file, next.SHA256); err != nil {
		return nil, fmt.Errorf("the log names the database, but no server has it; run this again: %w", err)
	}
	return &next.GeoDatabase, nil
}

// RemoveGeoDatabase implements [admin.GeoDatabases].
func (k *Keeper) RemoveGeoDatabase(ctx context.Context) (*admin.GeoDatabase, error) {
	return &admin.GeoDatabase{}, records.GeoDatabase.Set(ctx, k.records, "remove the geo database", nil)
}

// databases are the files that members fetch from each other.
const databases transfer.Kind = "geo-part/1"

func (k *Keeper) open(digest string) (*os.File, error) {
	if digest != *k.held.Load() {
		return nil, errors.New("this server does not have that database")
	}
	return safefs.Open(k.path)
}

// fetch gets the file from the first member that has it.
func (k *Keeper) fetch(ctx context.Context, c *records.Geo) (file []byte, err error) {
	err = databases.Fetch(ctx, k.cluster, c.SHA256, min(c.Bytes, maxSize), func(r io.Reader) (err error) {
		file, err = io.ReadAll(r)
		if sum := sha256.Sum256(file); err == nil && hex.EncodeToString(sum[:]) != c.SHA256 {
			return errors.New("it is another file")
		}
		return err
	})
	if err != nil {
		return nil, errors.New("no server that is up has the geo database of the cluster: run rootctl geo set again")
	}
	return file, nil
}

package e2e_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/rig"
)

// An age key pair for tests only.
const (
	testRecipient = "age10x9qjps67a3lz7gwtlyeaw6fxth905wr8qq6esskc4xdwcq89c9skrlvns"
	testKey       = "AGE-SECRET-KEY-1UDVZDA47SDMH2YGTERN3N6KQGQ7FYG52ECMS5THEK4HZ20GFN9WSAPD3LF"
)

// Failure modes of a store.
const (
	storeWell    = "well"
	storeRefuses = "refuses" // every upload
	storeBreaks  = "breaks"  // in the middle of an upload
	storeFull    = "full"
	storeRots    = "rots" // reads return corrupted data
)

// bucket is an S3-compatible server on loopback, behind a handler that injects failures.
type bucket struct {
	url, access, secret string

	next  http.Handler
	state atomic.Value // one of the above
	parts atomic.Int64 // number of parts received in multipart uploads
}

// newBucket starts a server with a bucket named backups. It runs the versitygw binary that ROOTD_S3_SERVER names, or else an in-process
// server.
func newBucket(t *testing.T) *bucket {
	t.Helper()
	b := &bucket{access: "backup", secret: "correct-horse-battery", next: gofakes3.New(s3mem.New()).Server()}
	b.state.Store(storeWell)
	if binary := os.Getenv("ROOTD_S3_SERVER"); binary != "" {
		b.next = b.startServer(t, binary)
	}
	s := httptest.NewServer(b)
	t.Cleanup(s.Close)
	b.url = s.URL
	if err := b.client(t).MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *bucket) startServer(t *testing.T, binary string) http.Handler {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	_ = l.Close()
	cmd := exec.Command(binary, "--port", addr, "--access", b.access, "--secret", b.secret, "posix", "--sidecar", t.TempDir(), t.TempDir())
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	eventually(t, "the S3 server listens", func() bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			_ = c.Close()
		}
		return err == nil
	})
	to := &url.URL{Scheme: "http", Host: addr}
	return &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { // keep the Host header: it is signed
		r.Out.URL.Scheme, r.Out.URL.Host = to.Scheme, to.Host
		r.Out.Host = r.In.Host
	}}
}

func (b *bucket) client(t *testing.T) *minio.Client {
	t.Helper()
	c, err := minio.New(strings.TrimPrefix(b.url, "http://"), &minio.Options{Creds: credentials.NewStaticV4(b.access, b.secret, ""), Region: "us-east-1"})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// ServeHTTP implements [http.Handler].
func (b *bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	puts := r.Method == http.MethodPut && strings.Contains(r.URL.Path, ".rootd")
	if puts && r.URL.Query().Has("partNumber") {
		b.parts.Add(1)
	}
	switch state := b.state.Load(); {
	case puts && state == storeRefuses:
		s3Error(w, http.StatusForbidden, "AccessDenied", "you may not")
	case puts && state == storeFull:
		_, _ = io.Copy(io.Discard, r.Body)
		s3Error(w, http.StatusInsufficientStorage, "XMinioStorageFull", "Storage backend has reached its minimum free drive threshold.")
	case puts && state == storeBreaks:
		_, _ = io.CopyN(io.Discard, r.Body, 1<<20)
		panic(http.ErrAbortHandler) // the connection breaks
	case r.Method == http.MethodGet && strings.Contains(r.URL.Path, ".rootd") && state == storeRots:
		rec := httptest.NewRecorder()
		b.next.ServeHTTP(rec, r)
		maps.Copy(w.Header(), rec.Header())
		w.WriteHeader(rec.Code)
		body := rec.Body.Bytes()
		if len(body) > 0 {
			body[len(body)/2] ^= 1
		}
		_, _ = w.Write(body)
	default:
		b.next.ServeHTTP(w, r)
	}
}

func s3Error(w http.ResponseWriter, status int, code, why string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	fmt.Fprintf(w, "<?xml version=\"1.0\" encoding=\"UTF-8\"?><Error><Code>%s</Code><Message>%s</Message></Error>", code, why)
}

// storeFailures has, for each failure mode, the words with which rootctl status gives its cause.
var storeFailures = map[string]string{
	storeRefuses: "the credentials need", storeBreaks: backupPrefix, storeFull: "make room there", storeRots: "damaged",
}

const backupPrefix = "s3://backups/root/alice"

// backingUpTo returns a member, not yet started, that makes a backup every second. It keeps three, and raises the alarm after five seconds.
func (b binaries) backingUpTo(t *testing.T, store *bucket) *procs.Member {
	t.Helper()
	return procs.MemberTest(t, b.rootd(), "-name", "m1",
		"-backup-store", backupPrefix, "-backup-s3-endpoint", store.url, "-backup-s3-region", "us-east-1",
		"-backup-s3-credentials", secretFile(t, store.access+"\n"+store.secret+"\n"), "-backup-recipients", testRecipient,
		"-backup-every", "1s", "-backup-max-age", "5s",
		"-backup-keep-last", "3", "-backup-keep-hourly", "0", "-backup-keep-daily", "0", "-backup-keep-weekly", "0", "-backup-keep-monthly", "0")
}

func secretFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// failUntilAlarm keeps the store in a failure mode until the member has raised the alarm, and checks that its status gives the cause.
func (b binaries) failUntilAlarm(t *testing.T, m *procs.Member, store *bucket, state string) {
	t.Helper()
	failures := gauge(t, m, "rootd_backup_failures_total")
	store.state.Store(state)
	defer store.state.Store(storeWell)
	eventually(t, "an alarm when the store "+state, func() bool {
		return gauge(t, m, "rootd_backup_failures_total") > failures+1 && gauge(t, m, "rootd_backup_overdue") == 1
	})
	output := b.ctl(t, m, "status")
	t.Logf("the store %s: %s", state, strings.Join(status(t, m).Problems, "; "))
	hasCause := strings.Contains(output, "the newest backup is") && strings.Contains(output, storeFailures[state])
	if !hasCause || strings.Contains(output, store.secret) {
		t.Errorf("the store %s, and rootctl status prints:\n%s", state, output)
	}
}

// TestBackupAlarmEnds checks that the alarm ends by itself after each failure of the store. The state is small, because a backup that
// takes longer than backup.max_age is already too old when it is complete.
func TestBackupAlarmEnds(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	store := newBucket(t)
	m := b.backingUpTo(t, store)
	startAndWait(t, m)
	// rootd_backups_total would also count the backup on the member's own disk.
	eventually(t, "a backup is in the store", func() bool { return gauge(t, m, "rootd_backup_timestamp_seconds") > 0 })
	for state := range storeFailures {
		b.failUntilAlarm(t, m, store, state)
		eventually(t, "no alarm after the store "+state, func() bool { return gauge(t, m, "rootd_backup_overdue") == 0 })
	}
}

// TestBackupsToS3 runs the backup agent against an S3-compatible server. It covers retention, multipart uploads, store failures, and a
// restore into a new cluster.
func TestBackupsToS3(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	store := newBucket(t)
	m := b.backingUpTo(t, store)
	populate(t, m, 250_000)
	startAndWait(t, m)
	f := &fleet{rig.New(t, b.rootd())}
	f.Members = append(f.Members, m)

	eventually(t, "backups are made", func() bool { return gauge(t, m, "rootd_backups_total") >= 5 })
	eventually(t, "old ones are removed", func() bool { return len(b.stored(t, store, backupPrefix)) == 3 })
	list := b.stored(t, store, backupPrefix)
	if list[0].Bytes < 17<<20 || !list[0].Taken.After(list[1].Taken) || store.parts.Load() < 10 {
		t.Fatalf("the store has %+v; %d parts were uploaded", list, store.parts.Load())
	}
	t.Logf("an archive of %d bytes; %d parts; the last took %v s", list[0].Bytes, store.parts.Load(), gauge(t, m, "rootd_backup_duration_seconds"))
	keyStatus := b.ctl(t, m, "planet", "key", "status", "-o", "json")
	if !strings.Contains(keyStatus, `"safe": true`) || !strings.Contains(keyStatus, backupPrefix) {
		t.Errorf("rootctl planet key status:\n%s", keyStatus)
	}
	for state := range storeFailures {
		good := b.stored(t, store, backupPrefix)
		b.failUntilAlarm(t, m, store, state)
		left := b.stored(t, store, backupPrefix)
		if len(left) < 3 || left[0].Index < good[0].Index {
			t.Errorf("the store %s: backups before: %+v, after: %+v", state, good, left)
		}
		made := gauge(t, m, "rootd_backups_total")
		eventually(t, "a new backup after the store "+state, func() bool { return gauge(t, m, "rootd_backups_total") > made })
	}
	for u := range store.client(t).ListIncompleteUploads(t.Context(), "backups", "", true) {
		t.Errorf("parts of an upload that failed are left: %+v", u)
	}

	// The machine is lost.
	before := f.contents(0)
	m.Kill()
	if err := os.RemoveAll(m.DataDir); err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join(t.TempDir(), "alice.rootd")
	key := secretFile(t, testKey+"\n")
	if output := b.fetch(t, store, "fetch", backupPrefix, archive); !strings.Contains(output, "only its size was checked") {
		t.Errorf("rootctl snapshot fetch without the key:\n%s", output)
	}
	output := b.fetch(t, store, "fetch", backupPrefix, archive, "--archive-key", key)
	if !strings.Contains(output, "verified") || strings.Contains(output, store.secret) {
		t.Errorf("rootctl snapshot fetch:\n%s", output)
	}
	n := procs.MemberTest(t, b.rootd())
	n.DataDir = filepath.Join(t.TempDir(), "new")
	b.ctl(t, n, "snapshot", "verify", archive, "--archive-key", key)
	b.ctl(t, n, "init", "--from", archive, "--archive-key", key, "--name", "r1", "--endpoint", n.UDP.String(), "--address", n.Cluster.String(), "--yes")
	f.Members = append(f.Members, n)
	f.start(1)
	if err := n.WaitReady(deadline(t)); err != nil {
		t.Fatal(err)
	}
	if after := f.contents(1); after != before {
		t.Errorf("contents %s, before %s", after, before)
	}
}

// TestSilentBackupStore: a store accepts connections and never answers. rootd reports this, and stops long before the systemd unit would
// kill it.
func TestSilentBackupStore(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd")}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, but nothing reads from them
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	m := procs.MemberTest(t, b.rootd(), "-name", "m1", "-backup-store", "s3://backups/alice", "-backup-s3-endpoint", "http://"+silent.Addr().String(),
		"-backup-s3-credentials", secretFile(t, "backup\nsecret\n"))
	startAndWait(t, m)
	const problem = "s3://backups/alice has not answered for"
	eventually(t, "status names the store", func() bool { return strings.Contains(strings.Join(status(t, m).Problems, "\n"), problem) })
	r, err := http.Get(m.URL("/readyz"))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	if body, err := io.ReadAll(r.Body); err != nil || r.StatusCode != http.StatusOK || !strings.Contains(string(body), problem) {
		t.Errorf("/readyz: %s, %v:\n%s", r.Status, err, body)
	}
	began := time.Now()
	if err := m.Stop(time.Minute); err != nil || time.Since(began) > 15*time.Second {
		t.Errorf("stopped after %v: %v", time.Since(began), err)
	}
}

// fetch runs rootctl snapshot with the store's credentials in the environment.
func (b binaries) fetch(t *testing.T, s *bucket, args ...string) string {
	t.Helper()
	p := procs.StartTest(t, procs.Command{
		Path: b.rootctl(), Args: append([]string{"snapshot"}, args...),
		Env: []string{"AWS_ENDPOINT_URL=" + s.url, "AWS_REGION=us-east-1", "AWS_ACCESS_KEY_ID=" + s.access, "AWS_SECRET_ACCESS_KEY=" + s.secret},
	})
	if code, err := p.Wait(deadline(t)); err != nil || code != 0 {
		t.Fatalf("rootctl snapshot %q: exit code %d, %v:\n%s", args, code, err, p.Output())
	}
	return p.Output()
}

type storedBackup struct {
	URL   string    `json:"url"`
	Taken time.Time `json:"taken"`
	Index uint64    `json:"index"`
	Bytes int64     `json:"bytes"`
}

// stored lists the backups in the store, newest first.
func (b binaries) stored(t *testing.T, s *bucket, where string) (list []storedBackup) {
	t.Helper()
	if err := json.Unmarshal([]byte(b.fetch(t, s, "list", where, "-o", "json")), &list); err != nil {
		t.Fatal(err)
	}
	return list
}

// gauge returns the value of a metric, or -1 if the metric is missing.
func gauge(t *testing.T, m *procs.Member, name string) (value float64) {
	t.Helper()
	r, err := http.Get(m.URL("/metrics"))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(b) {
		if rest, ok := bytes.CutPrefix(line, []byte(name+" ")); ok {
			if _, err := fmt.Sscan(string(rest), &value); err != nil {
				t.Fatal(err)
			}
			return value
		}
	}
	return -1
}

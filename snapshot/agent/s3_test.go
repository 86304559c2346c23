package agent_test

import (
	"context"
	"errors"
	"fmt"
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

	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/agent"
)

// startS3 starts an S3-compatible server with a bucket and returns its address. With ROOTD_S3_SERVER it is that program, a versitygw
// (go install github.com/versity/versitygw/cmd/versitygw@v1.12.0), which checks signatures and keeps files; else one in this process.
func startS3(t *testing.T) (endpoint, access, secret string) {
	t.Helper()
	access, secret = "backup", "correct-horse-battery"
	binary := os.Getenv("ROOTD_S3_SERVER")
	if binary == "" {
		s := httptest.NewServer(gofakes3.New(s3mem.New()).Server())
		t.Cleanup(s.Close)
		makeBucket(t, s.URL, access, secret)
		return s.URL, access, secret
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	_ = l.Close()
	root := t.TempDir()
	cmd := exec.Command(binary, "--port", addr, "--access", access, "--secret", secret, "posix", "--nometa", root)
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	for deadline := time.Now().Add(20 * time.Second); ; {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			_ = c.Close()
			break
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
	makeBucket(t, "http://"+addr, access, secret)
	return "http://" + addr, access, secret
}

func makeBucket(t *testing.T, endpoint, access, secret string) {
	t.Helper()
	c, err := minio.New(strings.TrimPrefix(endpoint, "http://"), &minio.Options{Creds: credentials.NewStaticV4(access, secret, "")})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
}

// front is a proxy in front of the server that injects faults.
type front struct {
	next   http.Handler
	fault  atomic.Pointer[func(http.ResponseWriter, *http.Request) bool] // reports whether it has answered
	silent chan struct{}                                                 // closed when the test ends
}

// startFront returns the address of a proxy in front of the server.
func startFront(t *testing.T, endpoint string) (*front, string) {
	t.Helper()
	to, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	f := &front{silent: make(chan struct{}), next: &httputil.ReverseProxy{
		Rewrite:      func(r *httputil.ProxyRequest) { r.SetURL(to); r.Out.Host = r.In.Host }, // the host is signed
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}}
	s := httptest.NewServer(f)
	t.Cleanup(s.Close)
	t.Cleanup(func() { close(f.silent) })
	return f, s.URL
}

func (f *front) breaks(fault func(http.ResponseWriter, *http.Request) bool) { f.fault.Store(&fault) }

func (f *front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if fault := f.fault.Load(); fault == nil || !(*fault)(w, r) {
		f.next.ServeHTTP(w, r)
	}
}

func isUpload(r *http.Request) bool { return r.Method == http.MethodPut }

func isDownload(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, ".rootd")
}

// An agent against an S3 server over HTTP: backups, retention, a failed upload, and a restore from there.
func TestS3(t *testing.T) {
	server, access, secret := startS3(t)
	way, endpoint := startFront(t, server)
	scratch := filepath.Join(t.TempDir(), "scratch")
	o := agent.S3Options{Endpoint: endpoint, Region: "us-east-1", Bucket: "backups", Prefix: "root/alice", AccessKey: access, SecretKey: secret, Scratch: scratch, Silence: 500 * time.Millisecond}
	store, err := agent.NewS3(o)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	src := newSource(t, 2000)
	ao := src.options(store)
	ao.Now = func() time.Time { return now }
	ao.Keep = agent.Keep{Last: 2, Daily: 3}
	a := agent.New(ao)
	once := func() error {
		t.Helper()
		now = now.Add(6 * time.Hour)
		src.addPeers(100_000+int(src.index)*10, 3)
		return a.Once(t.Context())
	}
	for range 20 { // five days
		if err := once(); err != nil {
			t.Fatal(err)
		}
	}
	list := names(t, store)
	if len(list) != 3 || src.backups() != 20 {
		t.Fatalf("after five days there are %q, %d were noted", list, src.backups())
	}
	want := src.Hash()
	if got := restored(t, store, list[2]); got.Hash() != want {
		t.Error("another state came back")
	}
	way.breaks(func(_ http.ResponseWriter, r *http.Request) bool {
		if isUpload(r) {
			panic(http.ErrAbortHandler)
		}
		return false
	})
	if err := once(); err == nil || !strings.Contains(err.Error(), "s3://backups") {
		t.Errorf("upload over a broken network: %v", err)
	}
	if got := names(t, store); fmt.Sprint(got) != fmt.Sprint(list) || src.backups() != 20 {
		t.Errorf("a failed upload left %q, before %q", got, list)
	}
	if es, err := os.ReadDir(scratch); err != nil || len(es) != 0 {
		t.Errorf("scratch directory: %v, %v", es, err)
	}
	way.breaks(func(http.ResponseWriter, *http.Request) bool { return false })
	if err := once(); err != nil {
		t.Fatal(err)
	}
	list = names(t, store)
	if got := restored(t, store, list[len(list)-1]); got.Hash() != src.Hash() {
		t.Error("another state came back")
	}

	for name, change := range map[string]func(*agent.S3Options){
		"no such bucket": func(o *agent.S3Options) { o.Bucket = "nowhere" },
		"nobody there":   func(o *agent.S3Options) { o.Endpoint = "http://127.0.0.1:1" },
	} {
		bad := o
		change(&bad)
		s, err := agent.NewS3(bad)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		if _, err := s.List(ctx); err == nil || !strings.Contains(err.Error(), "s3://"+bad.Bucket) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v", name, err)
		}
		cancel()
	}
	if os.Getenv("ROOTD_S3_SERVER") != "" { // the server in this process does not check signatures
		bad := o
		bad.SecretKey = "wrong"
		s, err := agent.NewS3(bad)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.List(t.Context()); err == nil || !strings.Contains(err.Error(), "secret key") {
			t.Errorf("wrong secret key: %v", err)
		}
	}

	// If reading an archive back fails, the archive stays. It counts once it was read.
	if testing.Short() {
		return // these wait for timeouts
	}
	for name, breaks := range map[string]func(w http.ResponseWriter, r *http.Request){
		"refused":      func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
		"silent":       func(http.ResponseWriter, *http.Request) { <-way.silent },
		"cut":          func(w http.ResponseWriter, _ *http.Request) { half(w); panic(http.ErrAbortHandler) },
		"stands still": func(w http.ResponseWriter, _ *http.Request) { half(w); <-way.silent },
	} {
		way.breaks(func(w http.ResponseWriter, r *http.Request) bool {
			if isDownload(r) {
				breaks(w, r)
			}
			return isDownload(r)
		})
		noted := src.backups()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		now = now.Add(6 * time.Hour)
		if err := a.Once(ctx); err == nil || errors.Is(err, snapshot.ErrDamaged) || ctx.Err() != nil {
			t.Errorf("%s: %v", name, err)
		}
		cancel()
		way.breaks(func(http.ResponseWriter, *http.Request) bool { return false })
		if err := a.Once(t.Context()); err != nil || src.backups() != noted+1 {
			t.Errorf("%s: %d backups noted, want one more than %d: %v", name, src.backups(), noted, err)
		}
	}
}

// half sends only the beginning of an archive.
func half(w http.ResponseWriter) {
	w.Header().Set("Content-Length", "100000")
	w.Header().Set("Last-Modified", "Sun, 01 Nov 2026 00:00:00 GMT")
	_, _ = w.Write(make([]byte, 50_000))
	_ = http.NewResponseController(w).Flush()
}

// A store that lists one archive at a time is read to the end, and a list that breaks off is an error: retention by a part of the list would
// remove what it should keep.
func TestS3Pages(t *testing.T) {
	server, access, secret := startS3(t)
	way, endpoint := startFront(t, server)
	store, err := agent.NewS3(agent.S3Options{Endpoint: endpoint, Region: "us-east-1", Bucket: "backups", Prefix: "alice", AccessKey: access, SecretKey: secret, Scratch: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	o := newSource(t, 5).options(store)
	o.Now, o.Keep.Last = func() time.Time { return now }, 5
	for range 5 {
		now = now.Add(time.Hour)
		if err := agent.New(o).Once(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	pages, most := 0, 99
	way.breaks(func(w http.ResponseWriter, r *http.Request) bool {
		if q := r.URL.Query(); q.Has("list-type") {
			if pages++; pages > most {
				w.WriteHeader(http.StatusForbidden)
				return true
			}
			q.Set("max-keys", "1")
			r.URL.RawQuery = q.Encode()
		}
		return false
	})
	if all := names(t, store); len(all) != 5 || pages < 5 {
		t.Errorf("%d archives on %d pages", len(all), pages)
	}
	pages, most = 0, 3
	if all, err := agent.Backups(t.Context(), store, ""); err == nil {
		t.Errorf("a list that breaks off gives %d archives", len(all))
	}
}

func TestS3Options(t *testing.T) {
	for _, endpoint := range []string{"", "127.0.0.1:9000", "ftp://x", "http://", "https://u:p@host"} {
		if _, err := agent.NewS3(agent.S3Options{Endpoint: endpoint, Bucket: "b"}); err == nil {
			t.Errorf("endpoint %q is taken", endpoint)
		}
	}
	if a, s, err := agent.ParseCredentials([]byte("AK\r\nSK\n")); err != nil || a != "AK" || s != "SK" {
		t.Errorf("%q %q %v", a, s, err)
	}
	for _, text := range []string{"", "one", "1\n2\n3"} {
		if _, _, err := agent.ParseCredentials([]byte(text)); err == nil {
			t.Errorf("%q is taken for credentials", text)
		}
	}
}

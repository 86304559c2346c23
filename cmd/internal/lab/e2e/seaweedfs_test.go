package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/scripts/testenv"
)

// seaweed is a SeaweedFS on loopback with the bucket "backups", behind a proxy that has faults.
type seaweed struct {
	client         *minio.Client
	address        netip.AddrPort // of S3, without the proxy
	keys           string         // the file of credentials
	flags          []string       // of rootctl, for the proxy
	away, cutsList atomic.Bool
}

func startSeaweed(t *testing.T) *seaweed {
	t.Helper()
	const access, secret = "backup", "correct-horse-battery"
	program, dir := testenv.Program(t, "weed"), t.TempDir()
	config, keys := filepath.Join(dir, "s3.json"), filepath.Join(dir, "keys")
	const identities = `{"identities": [{"name": "rootd", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Admin"]}]}`
	for path, text := range map[string]string{config: fmt.Sprintf(identities, access, secret), keys: access + "\n" + secret + "\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	args := []string{
		"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=16",
		"-volume.max=20", "-volume.minFreeSpace=10MiB", "-s3", "-s3.config=" + config, "-s3.port.iceberg=0",
		"-s3.localSocket=" + filepath.Join(dir, "s3.sock"), "-filer.localSocket=" + filepath.Join(dir, "filer.sock"),
	}
	var address netip.AddrPort // the last is that of S3
	const ports = "master.port master.port.grpc volume.port volume.port.grpc filer.port filer.port.grpc s3.port.grpc s3.port"
	for name := range strings.FieldsSeq(ports) {
		var err error
		if address, err = procs.FreePort(netip.MustParseAddr("127.0.0.1")); err != nil {
			t.Fatal(err)
		}
		args = append(args, fmt.Sprintf("-%s=%d", name, address.Port()))
	}
	procs.StartTest(t, procs.Command{Path: program, Args: args})

	s := &seaweed{address: address, keys: keys}
	var err error
	if s.client, err = minio.New(address.String(), &minio.Options{Creds: credentials.NewStaticV4(access, secret, ""), Region: "x"}); err != nil {
		t.Fatal(err)
	}
	if err := eventually(t.Context(), "SeaweedFS takes a file", func(ctx context.Context) error {
		_ = s.client.MakeBucket(ctx, "backups", minio.MakeBucketOptions{}) // an earlier attempt may have made it
		_, err := s.client.PutObject(ctx, "backups", "ready", bytes.NewReader(make([]byte, 1<<16)), 1<<16, minio.PutObjectOptions{})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(s.proxyTo(address))
	t.Cleanup(proxy.Close)
	s.flags = []string{"--s3-endpoint", proxy.URL, "--s3-region", "x", "--s3-credentials", keys}
	return s
}

// Bucket is a bucket with versions in a SeaweedFS, for the tests of package e2e_test.
type Bucket struct {
	Arguments string // of rootctl: the store and its flags
	server    *seaweed
}

// StartBucket serves a bucket at an address of this machine, below a path. The server checks signatures with that path.
func StartBucket(t *testing.T, ip string) *Bucket {
	t.Helper()
	const path = "/storage/s3"
	s := startSeaweed(t)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", net.JoinHostPort(ip, "0"))
	if err := errors.Join(err, s.client.EnableVersioning(t.Context(), "backups")); err != nil {
		t.Fatal(err)
	}
	proxy := s.proxyTo(s.address)
	front := &httptest.Server{Listener: listener, Config: &http.Server{
		ReadHeaderTimeout: time.Minute,
		Handler: http.StripPrefix(path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("X-Forwarded-Prefix", path)
			proxy.ServeHTTP(w, r)
		})),
	}}
	front.Start()
	t.Cleanup(front.Close)
	return &Bucket{fmt.Sprintf("s3://backups/alice --s3-endpoint %s%s --s3-credentials %s", front.URL, path, s.keys), s}
}

// Versions returns the name of each version in the bucket, without the markers of deleted files.
func (b *Bucket) Versions(t *testing.T) (names []string) {
	t.Helper()
	for o := range b.server.client.ListObjects(t.Context(), "backups", minio.ListObjectsOptions{WithVersions: true, Recursive: true}) {
		if o.Err != nil {
			t.Fatal(o.Err)
		}
		if !o.IsDeleteMarker {
			names = append(names, o.Key)
		}
	}
	return names
}

var allButTheFirstFile = regexp.MustCompile(`(?s)(</Contents>).*</Contents>`)

func (s *seaweed) proxyTo(address netip.AddrPort) http.Handler {
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { // keep the Host header: it is signed
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "http", address.String(), r.In.Host
		},
		ModifyResponse: func(r *http.Response) error {
			if !s.cutsList.Load() || !r.Request.URL.Query().Has("list-type") {
				return nil
			}
			defer r.Body.Close()
			list, err := io.ReadAll(r.Body)
			list = allButTheFirstFile.ReplaceAll(list, []byte("$1"))
			r.Body = io.NopCloser(bytes.NewReader(list))
			r.Header.Set("Content-Length", strconv.Itoa(len(list)))
			return err
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.away.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	})
}

func (s *seaweed) files(t *testing.T, prefix string) map[string][]byte {
	t.Helper()
	all := map[string][]byte{}
	for o := range s.client.ListObjects(t.Context(), "backups", minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if o.Err != nil {
			t.Fatal(o.Err)
		}
		r, err := s.client.GetObject(t.Context(), "backups", o.Key, minio.GetObjectOptions{})
		if err == nil {
			all[o.Key], err = io.ReadAll(r)
			_ = r.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// put writes a file, or removes it if the content is nil.
func (s *seaweed) put(t *testing.T, name string, content []byte) {
	t.Helper()
	var err error
	if content == nil {
		err = s.client.RemoveObject(t.Context(), "backups", name, minio.RemoveObjectOptions{})
	} else {
		_, err = s.client.PutObject(t.Context(), "backups", name, bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
}

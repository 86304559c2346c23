package agent_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/rootd/rootd/snapshot/agent"
)

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>refused</Message></Error>", code)
}

// A bucket with versions, and at times with the rules of Object Lock, or with credentials that may not delete versions.
func TestS3Versions(t *testing.T) {
	server, access, secret := startS3(t)
	way, endpoint := startFront(t, server)
	direct, err := minio.New(strings.TrimPrefix(server, "http://"), &minio.Options{Creds: credentials.NewStaticV4(access, secret, "")})
	if err != nil {
		t.Fatal(err)
	}
	if err := direct.EnableVersioning(t.Context(), "backups"); err != nil {
		t.Skipf("this server has no versions: %v", err)
	}
	store, err := agent.NewS3(agent.S3Options{
		Endpoint: endpoint, Region: "us-east-1", Bucket: "backups", AccessKey: access, SecretKey: secret, Scratch: t.TempDir(),
	})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC)
	o := newSource(t, 5).options(store)
	o.Now, o.Keep = func() time.Time { return now }, agent.Keep{Last: 1}
	backUp := func(when string, listed, stored int) {
		t.Helper()
		now = now.Add(time.Hour)
		err, versions := agent.New(o).Once(t.Context()), 0
		for v := range direct.ListObjects(t.Context(), "backups", minio.ListObjectsOptions{WithVersions: true}) {
			if err = errors.Join(err, v.Err); !v.IsDeleteMarker {
				versions++
			}
		}
		if got := names(t, store); err != nil || len(got) != listed || versions != stored {
			t.Fatalf("%s: %v; %d archives are listed and %d stored, want %d and %d", when, err, len(got), versions, listed, stored)
		}
	}
	backUp("first", 1, 1)
	backUp("second", 1, 1)

	lockUntil := func(end time.Time) {
		way.breaks(func(w http.ResponseWriter, r *http.Request) bool {
			if isUpload(r) && r.Header.Get("Content-Md5") == "" {
				refuse(w, http.StatusBadRequest, "InvalidRequest")
				return true
			}
			w.Header().Set("X-Amz-Object-Lock-Retain-Until-Date", end.Format(time.RFC3339))
			return false
		})
	}
	lockUntil(time.Now().Add(time.Hour))
	backUp("locked", 2, 2)
	lockUntil(time.Now().Add(-time.Hour))
	backUp("after the lock", 1, 1)

	way.breaks(func(w http.ResponseWriter, r *http.Request) bool {
		denied := r.Method == http.MethodDelete && r.URL.Query().Has("versionId")
		if denied {
			refuse(w, http.StatusForbidden, "AccessDenied")
		}
		return denied
	})
	backUp("without the right", 1, 2)
}

func TestS3RefusalsNameTheirCause(t *testing.T) {
	noRole := httptest.NewServer(http.NotFoundHandler())
	defer noRole.Close()
	for _, name := range []string{
		"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "MINIO_ROOT_USER", "MINIO_ACCESS_KEY", "AWS_WEB_IDENTITY_TOKEN_FILE",
		"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
	} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", t.TempDir()+"/none")
	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", noRole.URL) // keeps the client from asking the machine's metadata service
	for _, c := range []struct {
		access     string
		status     int
		code, want string
	}{
		{"", http.StatusForbidden, "AccessDenied", "no credentials were found"},
		{"backup", http.StatusForbidden, "AccessDenied", "the credentials need s3:ListBucket"},
		{"backup", http.StatusBadRequest, "XMinioAdminBucketQuotaExceeded", agent.ErrFull.Error()},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { refuse(w, c.status, c.code) }))
		store, err := agent.NewS3(agent.S3Options{
			Endpoint: server.URL, Region: "us-east-1", Bucket: "backups", AccessKey: c.access, SecretKey: c.access, Scratch: t.TempDir(),
		})
		if err == nil {
			err = agent.New(newSource(t, 5).options(store)).Once(t.Context())
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.code, err, c.want)
		}
		server.Close()
	}
}

func TestS3RemoveOldVersions(t *testing.T) {
	server, access, secret := startS3(t)
	direct, err := minio.New(strings.TrimPrefix(server, "http://"), &minio.Options{Creds: credentials.NewStaticV4(access, secret, "")})
	if err != nil {
		t.Fatal(err)
	}
	if err := direct.EnableVersioning(t.Context(), "backups"); err != nil {
		t.Skipf("this server has no versions: %v", err)
	}
	bucket, err := agent.NewS3(agent.S3Options{Endpoint: server, Region: "us-east-1", Bucket: "backups", AccessKey: access, SecretKey: secret})
	if err != nil {
		t.Fatal(err)
	}
	folder := agent.Folder(bucket, "changes").(*agent.S3)
	for _, name := range []string{"head", "head2", "head", "head2", "head"} {
		if err := folder.Put(t.Context(), name, func(w io.Writer) error { _, err := io.WriteString(w, name); return err }); err != nil {
			t.Fatal(err)
		}
	}
	err, versions := folder.RemoveOldVersions(t.Context(), "head"), map[string]int{}
	for v := range direct.ListObjects(t.Context(), "backups", minio.ListObjectsOptions{WithVersions: true, Recursive: true}) {
		err = errors.Join(err, v.Err)
		versions[path.Base(v.Key)]++
	}
	if want := map[string]int{"head": 1, "head2": 2}; err != nil || !maps.Equal(versions, want) {
		t.Fatalf("versions %v, %v; want %v", versions, err, want)
	}
}

// The credentials may not list versions, and the bucket shows the previous version of a file when the latest is deleted.
func TestS3RemovedFileDoesNotComeBack(t *testing.T) {
	var latest atomic.Int32
	latest.Store(3)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch version := fmt.Sprint(latest.Load()); {
		case r.Method == http.MethodHead && version == "0":
			w.WriteHeader(http.StatusNotFound)
		case r.Method == http.MethodHead:
			w.Header().Set("X-Amz-Version-Id", version)
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		case r.Method == http.MethodDelete && r.URL.Query().Get("versionId") == version:
			latest.Add(-1)
			w.WriteHeader(http.StatusNoContent)
		default:
			refuse(w, http.StatusForbidden, "AccessDenied")
		}
	}))
	defer server.Close()
	bucket, err := agent.NewS3(agent.S3Options{Endpoint: server.URL, Region: "x", Bucket: "backups", AccessKey: "a", SecretKey: "s"})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(bucket.RemoveOldVersions(t.Context(), "head"), bucket.Remove(t.Context(), "head")); err != nil || latest.Load() != 0 {
		t.Errorf("%d versions are left: %v", latest.Load(), err)
	}
}

// The server checks the path and the token. TestLoseAlice has one that checks the signature, too.
func TestS3EndpointWithPath(t *testing.T) {
	server, access, secret := startS3(t)
	for _, c := range []struct{ typed, served string }{
		{"/storage/v1/s3", "/storage/v1/s3"},
		{"/storage/v1/s3/", "/storage/v1/s3"},
		{"/backups", ""},
		{"/s3/backups/", "/s3"},
	} {
		way, endpoint := startFront(t, server)
		way.breaks(func(_ http.ResponseWriter, r *http.Request) bool {
			rest, below := strings.CutPrefix(r.URL.Path, c.served+"/backups/")
			if token := r.Header.Get("X-Amz-Security-Token"); !below || strings.HasPrefix(rest, "backups") || token != "token" {
				t.Errorf("endpoint with %s: %s %s with the token %q", c.typed, r.Method, r.URL, token)
			}
			r.URL.Path = "/backups/" + rest
			return false
		})
		store, err := agent.Open("s3://backups/alice", agent.S3Options{
			Endpoint: endpoint + c.typed, AccessKey: access, SecretKey: secret, SessionToken: "token", Scratch: t.TempDir(),
		})
		if err == nil {
			err = errors.Join(agent.Try(t.Context(), store, "changes"), agent.New(newSource(t, 5).options(store)).Once(t.Context()))
		}
		if err != nil {
			t.Errorf("endpoint with %s: %v", c.typed, err)
		}
	}
}

func TestSetCredentials(t *testing.T) {
	const profile = "aws_access_key_id = AK\naws_secret_access_key = S=K\n"
	for text, want := range map[string]string{
		"AK\nS=K\n":                      "AK S=K ",
		" AK \r\n\r\nS=K\r\nTOKEN==\r\n": "AK S=K TOKEN==",
		"# backups\n[default]\nregion = x\n" + profile + "aws_session_token=TOKEN==\n":                    "AK S=K TOKEN==",
		"export AWS_ACCESS_KEY_ID=\"AK\"\nexport AWS_SECRET_ACCESS_KEY='S=K'\nexport AWS_SESSION_TOKEN=T": "AK S=K T",
		"[a]\n" + profile + "[b]\n" + profile:                                                             "several profiles",
		"[default]\naws_access_key_id = AK\n":                                                             "want two lines",
		"AK\nS=K\nTOKEN\nmore\n":                                                                          "want two lines",
		"AK\n":                                                                                            "want two lines",
	} {
		var o agent.S3Options
		err := o.SetCredentials([]byte(text))
		if got := o.AccessKey + " " + o.SecretKey + " " + o.SessionToken; got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzSetCredentials(f *testing.F) {
	f.Add([]byte("AK\nSK\nTOKEN\n"))
	f.Add([]byte("[default]\naws_access_key_id = AK\nexport AWS_SECRET_ACCESS_KEY=\"SK\"\n"))
	f.Fuzz(func(t *testing.T, file []byte) {
		var o agent.S3Options
		err := o.SetCredentials(file)
		if complete := o.AccessKey != "" && o.SecretKey != ""; complete != (err == nil) {
			t.Errorf("%q: %+v, %v", file, o, err)
		}
	})
}

package agent_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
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

package admin_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// snapshotSource sends a snapshot byte by byte, as a stream from the leader may arrive.
type snapshotSource struct {
	admin.Source
	admin.Snapshots
	content string
}

func (s *snapshotSource) Snapshot(_ context.Context, _ bool, w io.Writer) error {
	for _, b := range []byte(s.content) {
		if _, err := w.Write([]byte{b}); err != nil {
			return fmt.Errorf("copy the state: %w", err)
		}
	}
	return nil
}

func TestSnapshotFormatLimit(t *testing.T) {
	const (
		// The rootctls of f0d80a9 and c60349f3 send exactly these bytes.
		released = "GET /v1/snapshot HTTP/1.1\r\nHost: rootd\r\nUser-Agent: Go-http-client/1.1\r\nRootd-User: root\r\n\r\n"
		curl     = "GET /v1/snapshot HTTP/1.1\r\nHost: rootd\r\nUser-Agent: curl/8.5.0\r\n\r\n"
	)
	withLimit := func(limit string) string {
		return strings.Replace(released, "snapshot", "snapshot?max_format="+limit, 1)
	}
	for _, tc := range []struct {
		name, request string
		format        int
		wantStatus    int
		wantWhy       string
	}{
		{"released rootctl, earlier format", released, 5, http.StatusOK, ""},
		{"released rootctl, format of level 4", released, 6, http.StatusOK, ""},
		{"released rootctl, later format", released, 7, http.StatusConflict, "has format 7, and it reads up to 6"},
		{"limit below the format", withLimit("5"), 6, http.StatusConflict, "has format 6, and it reads up to 5"},
		{"limit equal to the format", withLimit("7"), 7, http.StatusOK, ""},
		{"limit above the format", withLimit("8"), 7, http.StatusOK, ""},
		{"bad limit", withLimit("new"), 6, http.StatusBadRequest, "is not a number"},
		{"curl, later format", curl, 7, http.StatusOK, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			content := fmt.Sprintf(`{"meta":{"software":"9.0.0","state_format":%d},"bytes":10}`+"\nthe\nstate", tc.format)
			status, body := replay(t, &snapshotSource{content: content}, tc.request)
			if status != tc.wantStatus {
				t.Fatalf("status %d with %s, want %d", status, body, tc.wantStatus)
			}
			if status == http.StatusOK {
				if string(body) != content {
					t.Errorf("the answer is %q, want %q", body, content)
				}
				return
			}
			var refusal admin.Error // all releases print these fields
			if err := json.Unmarshal(body, &refusal); err != nil {
				t.Fatalf("%v in %s", err, body)
			}
			if refusal.What != "take snapshot" || !strings.Contains(refusal.Why, tc.wantWhy) {
				t.Errorf("the error is %s, want %q in it", body, tc.wantWhy)
			}
			if status == http.StatusConflict && !strings.Contains(refusal.Hint, "use rootctl 9.0.0 or later") {
				t.Errorf("the hint %q does not name the version", refusal.Hint)
			}
		})
	}
}

// replay sends the bytes of a request to a new server.
func replay(t *testing.T, source admin.Source, request string) (status int, body []byte) {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "unix", serveOnSocket(t, source))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, request); err != nil {
		t.Fatal(err)
	}
	answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	body, err = io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, body
}

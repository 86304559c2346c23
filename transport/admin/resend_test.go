package admin_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// TestLostAnswer: a client repeats a change only to a cluster that remembers its key. Otherwise it says that the outcome is unknown.
func TestLostAnswer(t *testing.T) {
	for level, wantRequests := range map[int]int{3: 1, 4: 2} {
		var mu sync.Mutex // guards keys
		var keys []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				fmt.Fprintf(w, `{"settings": [{"key": "feature_level", "value": "%d"}]}`, level)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if keys = append(keys, r.Header.Get(admin.IdempotencyHeader)); len(keys) == 1 {
				panic(http.ErrAbortHandler)
			}
			fmt.Fprint(w, `{"name": "home"}`)
		}))
		address := server.Listener.Addr().String()
		c := admin.NewRemoteClient(address, func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", address) })
		if _, err := c.Settings(t.Context()); err != nil { // net/http repeats requests only on connections that were used before
			t.Fatal(err)
		}
		n, err := c.DeleteNetwork(t.Context(), 1)
		c.Close()
		server.Close()
		if len(keys) != wantRequests || keys[0] == "" || len(slices.Compact(keys)) != 1 {
			t.Errorf("level %d: requests with the keys %q, want %d with one key", level, keys, wantRequests)
		}
		e, _ := errors.AsType[*admin.Error](err)
		unknown := e != nil && e.Outcome == admin.OutcomeUnknown && strings.Contains(e.Error(), "unknown")
		if level == 3 && !unknown || level == 4 && (err != nil || n.Name != "home") {
			t.Errorf("level %d: %v, %v", level, n, err)
		}
	}
}

func TestChangeThatWasNeverSentHasNoOutcome(t *testing.T) {
	_, err := admin.NewClient(t.TempDir()+"/none").DeleteNetwork(t.Context(), 1)
	if e, ok := errors.AsType[*admin.Error](err); !ok || e.Outcome != "" {
		t.Errorf("without a socket: %#v, want an error without an outcome", err)
	}
}

func TestFailureAfterAChangeIsNoRefusal(t *testing.T) {
	e := (&admin.Attempt{Made: true}).Failure("demote", admin.Refuse("", "no other voter", ""))
	if errors.Is(e, admin.ErrRefused) || e.Outcome != admin.OutcomeMade {
		t.Errorf("%#v, want a status 5xx and the outcome %q", e, admin.OutcomeMade)
	}
}

func TestMark(t *testing.T) {
	var c admin.Change
	c.Mark(&c.Name, &c.Assign, &c.Assign.IPv4, &c.ExtraPatch, &c.Name)
	if want := []string{"name", "assign", "assign.ipv4", "extra_patch"}; !slices.Equal(c.Set, want) {
		t.Errorf("Set = %q, want %q", c.Set, want)
	}
}

func TestReadOutlivesAHandover(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, `{"name": "m1"}`)
	}))
	defer server.Close()
	address := server.Listener.Addr().String()
	c := admin.NewRemoteClient(address, func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", address) })
	defer c.Close()
	if s, err := c.Status(t.Context()); err != nil || s.Name != "m1" {
		t.Errorf("%+v, %v", s, err)
	}
}

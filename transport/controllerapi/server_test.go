package controllerapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// These tests are about what the server decides by itself. Those with a real controller are in packetpath/controller.

const networkPath = "/controller/network/1122334455000001"

// oneNetwork is a source with at most one network, and scripted answers to changes.
type oneNetwork struct {
	Source
	behind  error // why it has not caught up
	network *admin.Network
	write   func(*admin.Change) error
	calls   []string
}

func (s *oneNetwork) Describe() (*Controller, error) { return &Controller{}, s.behind }

func (s *oneNetwork) Networks(context.Context) ([]admin.Network, error) { return nil, nil }

func (s *oneNetwork) ShowNetwork(context.Context, vl2.NetworkID) (*admin.Network, error) {
	if s.network == nil {
		return nil, &admin.Error{Status: http.StatusNotFound}
	}
	return new(*s.network), nil
}

func (s *oneNetwork) CreateNetwork(_ context.Context, c *admin.Change) (*admin.Network, error) {
	s.calls = append(s.calls, "create")
	return &admin.Network{ID: c.ID}, s.write(c)
}

func (s *oneNetwork) ChangeNetwork(_ context.Context, c *admin.Change) (*admin.Network, error) {
	s.calls = append(s.calls, fmt.Sprint("change ", c.Revision))
	return &admin.Network{ID: c.ID}, s.write(c)
}

func (s *oneNetwork) serve(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	NewServer(s, "token", slog.New(slog.DiscardHandler)).ServeHTTP(w, r)
	return w
}

func (s *oneNetwork) status(method, path, body string) int {
	return s.serve(httptest.NewRequest(method, path+"?auth=token", strings.NewReader(body))).Code
}

func TestFirstTokenCounts(t *testing.T) {
	const remote = "192.0.2.1:1234"
	for _, c := range []struct {
		target, from string
		header       http.Header
		want         int
	}{
		{"/status", remote, http.Header{"X-Zt1-Auth": {"token"}}, http.StatusOK},
		{"/status", remote, http.Header{"Authorization": {"Bearer token"}}, http.StatusOK},
		{"/status?auth=token", remote, http.Header{"Authorization": {"Bearer other"}}, http.StatusOK},
		{"/status?auth=token", remote, http.Header{"X-Zt1-Auth": {"other"}}, http.StatusUnauthorized},
		{"/status", "127.0.0.1:1234", nil, http.StatusUnauthorized},
		{"/health", "127.0.0.1:1234", nil, http.StatusOK},
		{"/health", remote, http.Header{"X-Forwarded-For": {"127.0.0.1"}}, http.StatusUnauthorized},
	} {
		r := httptest.NewRequest(http.MethodGet, c.target, nil)
		r.RemoteAddr, r.Header = c.from, c.header
		if got := new(oneNetwork).serve(r).Code; got != c.want {
			t.Errorf("GET %s from %s with %v: status %d, want %d", c.target, c.from, c.header, got, c.want)
		}
	}
}

// Front ends delete what is missing from a list, or not found.
func TestMemberThatIsBehindDeniesNothing(t *testing.T) {
	s := &oneNetwork{behind: admin.ErrUnavailable}
	for _, path := range []string{
		"/controller/network", "/unstable/controller/network", networkPath, networkPath + "/member", networkPath + "/member/1122334455",
	} {
		if got := s.status(http.MethodGet, path, ""); got != http.StatusServiceUnavailable {
			t.Errorf("GET %s: status %d, want 503", path, got)
		}
	}
}

func TestStatusOfAFailedChange(t *testing.T) {
	for _, c := range []struct {
		err  error
		want int
	}{
		{errors.New("the address is in use"), http.StatusBadRequest},
		{&admin.Error{Status: http.StatusConflict}, http.StatusBadRequest},
		{fmt.Errorf("no leader: %w", admin.ErrUnavailable), http.StatusServiceUnavailable},
		{context.DeadlineExceeded, http.StatusServiceUnavailable},
	} {
		s := &oneNetwork{network: &admin.Network{}, write: func(*admin.Change) error { return c.err }}
		if got := s.status(http.MethodPost, networkPath, `{"name": "home"}`); got != c.want || len(s.calls) != 1 {
			t.Errorf("after the error %q: status %d and the calls %q, want %d and one call", c.err, got, s.calls, c.want)
		}
	}
}

// A change that another one has overtaken is made again, unless it may have taken effect.
func TestOvertakenChange(t *testing.T) {
	for _, c := range []struct {
		name     string
		was      *admin.Network
		firstErr error
		want     int
		calls    []string
	}{
		{"created meanwhile", nil, admin.ErrRefused, http.StatusOK, []string{"create", "change 2"}},
		{"changed meanwhile", &admin.Network{Revision: 1}, admin.ErrRefused, http.StatusOK, []string{"change 1", "change 2"}},
		{"outcome unknown", &admin.Network{Revision: 1}, admin.ErrUnavailable, http.StatusServiceUnavailable, []string{"change 1"}},
	} {
		s := &oneNetwork{network: c.was}
		s.write = func(*admin.Change) error {
			if len(s.calls) > 1 {
				return nil
			}
			s.network = &admin.Network{Revision: 2}
			return c.firstErr
		}
		got := s.status(http.MethodPost, networkPath, `{"rules": [{"type": "ACTION_DROP"}]}`)
		if got != c.want || !slices.Equal(s.calls, c.calls) {
			t.Errorf("%s: status %d and the calls %q, want %d and %q", c.name, got, s.calls, c.want, c.calls)
		}
	}
}

func TestRecordsPassTheGate(t *testing.T) {
	var written *admin.Change
	s := &oneNetwork{network: &admin.Network{}, write: func(c *admin.Change) error { written = c; return nil }}
	status := s.status(http.MethodPost, networkPath, `{"name": "a\u202eb", "notes": [{"text": "c\u001b\nd"}]}`)
	if status != http.StatusOK || written.Name != "a b" || string(written.ExtraPatch) != `{"notes":[{"text":"c \nd"}]}` {
		t.Errorf("control characters: status %d, change %+v", status, written)
	}

	body := strings.NewReader(`{"rules": [` + strings.Repeat("{},", 500_000) + "{}]}")
	answer := s.serve(httptest.NewRequest(http.MethodPost, networkPath+"?auth=token", body))
	if read := body.Size() - int64(body.Len()); answer.Code != http.StatusBadRequest || read > 16<<10 {
		t.Errorf("too many rules: status %d after %d bytes: %s", answer.Code, read, answer.Body)
	}
}

package admin_test

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// steerer is a Steering that remembers the last filter.
type steerer struct {
	clusterMember
	f admin.RTTFilter
}

func (s *steerer) Explain(_ context.Context, who, member string) (*admin.Explanations, error) {
	return &admin.Explanations{Who: who + " at " + member}, nil
}

func (s *steerer) RoundTrips(_ context.Context, f admin.RTTFilter) (*admin.RoundTrips, error) {
	s.f = f
	return &admin.RoundTrips{Total: 7}, nil
}

func (s *steerer) SteeringStats(context.Context) (*admin.SteeringStats, error) {
	return &admin.SteeringStats{Steering: "on"}, nil
}

func TestParameters(t *testing.T) {
	m := &steerer{}
	c := serveCluster(t, m)
	want := admin.RTTFilter{Within: netip.MustParsePrefix("192.0.2.0/24"), Member: "a&b ü", Limit: 7}
	if r, err := c.RoundTrips(t.Context(), want); err != nil || r.Total != 7 || m.f != want {
		t.Errorf("%+v became %+v, %v", want, m.f, err)
	}
	if r, err := c.RoundTrips(t.Context(), admin.RTTFilter{}); err != nil || r.Total != 7 || m.f != (admin.RTTFilter{}) {
		t.Errorf("no filter became %+v, %v", m.f, err)
	}
	if e, err := c.Explain(t.Context(), "2001:db8::1", "m/1"); err != nil || e.Who != "2001:db8::1 at m/1" {
		t.Errorf("explain: %+v, %v", e, err)
	}
	s := admin.NewServer(m, slog.New(slog.DiscardHandler))
	for _, tc := range []struct{ method, url, body, want string }{
		{"GET", "/v1/rtt?within=nonsense", "", "within \\\"nonsense\\\" is not valid"},
		{"GET", "/v1/rtt?limit=-1", "", "limit \\\"-1\\\" is not a number"},
		{"DELETE", "/v1/members/m1?force=yes", "", "force \\\"yes\\\" is not 0 or 1"},
		{"POST", "/v1/tokens", "{\n\"note\": \"a\"\n\"life_seconds\": 1}", "line 3"},
	} {
		w := httptest.NewRecorder()
		s.Handler().ServeHTTP(w, httptest.NewRequest(tc.method, tc.url, strings.NewReader(tc.body)))
		if w.Code != 400 || !strings.Contains(w.Body.String(), tc.want) {
			t.Errorf("%s %s: %d %s, want %s", tc.method, tc.url, w.Code, w.Body, tc.want)
		}
	}
	// JSON as saved on Windows, with a trailing comma.
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, httptest.NewRequest("POST", "/v1/tokens", strings.NewReader("\ufeff{\"note\": \"a\",\r\n}")))
	if w.Code != 200 || m.asked[len(m.asked)-1] != "token {Life:0 Note:a Uses:0 SecondCluster:false}" {
		t.Errorf("a token: %d %s, %q", w.Code, w.Body, m.asked)
	}
}

package console

import (
	"bufio"
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// cutOff is a member whose state is 25 seconds old until it is healed.
type cutOff struct {
	member
	healed atomic.Bool
}

func (c *cutOff) Staleness(context.Context) *admin.Stale {
	if c.healed.Load() {
		return nil
	}
	return &admin.Stale{Seconds: 25}
}

func TestStalePagesHaveABanner(t *testing.T) {
	const banner = "may be up to 25s old"
	m := &cutOff{name: "home"}
	web, logins := serve(t, m)
	c := browser(t, web, logins, "look")
	paths := []string{"/devices/not-an-address"}
	for _, p := range pages() {
		if p.template != "" {
			paths = append(paths, example(p))
		}
	}
	for _, healed := range []bool{false, true} {
		m.healed.Store(healed)
		for _, path := range paths {
			if _, body := ask(t, c, http.MethodGet, web.URL+path, nil); strings.Contains(body, banner) == healed {
				t.Errorf("GET %s: banner %v, want %v", path, healed, !healed)
			}
		}
	}

	m.healed.Store(false)
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, web.URL+"/changes", nil)
	req.Header.Set("Accept", "text/event-stream")
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.Header.Get("X-Accel-Buffering") != "no" {
		t.Error("nginx would hold the updates back")
	}
	var update string
	for lines := bufio.NewScanner(resp.Body); lines.Scan() && lines.Text() != ""; {
		update += lines.Text()
	}
	if !strings.Contains(update, "data-stale") || !strings.Contains(update, banner) {
		t.Errorf("the update of an open page has no banner: %s", update)
	}
}

package admin_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// cutOff is a member whose state is 25 seconds old until it is healed.
type cutOff struct {
	member
	admin.Operations
	healed atomic.Bool
}

func (c *cutOff) Staleness(context.Context) *admin.Stale {
	if c.healed.Load() {
		return nil
	}
	return &admin.Stale{Seconds: 25}
}

func (c *cutOff) Active(context.Context) (map[string]int, error) { return map[string]int{"m1": 7}, nil }

func (c *cutOff) Tokens(context.Context) ([]admin.Token, error) { return []admin.Token{}, nil }

func (*cutOff) CreateToken(context.Context, admin.TokenRequest) (*admin.NewToken, error) {
	return nil, errors.ErrUnsupported
}

func (*cutOff) RevokeToken(context.Context, string) (*admin.Token, error) {
	return nil, errors.ErrUnsupported
}

// pipes is a listener in memory, for virtual time.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.UnixAddr{} }

func (p pipes) dial(context.Context) (net.Conn, error) {
	client, server := net.Pipe()
	p <- server
	return client, nil
}

// withCutOff runs f in virtual time, with a server for a member that is cut off.
func withCutOff(t *testing.T, f func(t *testing.T, m *cutOff, c *admin.Client, l pipes)) {
	synctest.Test(t, func(t *testing.T) {
		m, l := &cutOff{peers: 1}, make(pipes)
		ctx, cancel := context.WithCancel(t.Context())
		var serving sync.WaitGroup
		serving.Go(func() { _ = admin.NewServer(m, slog.New(slog.DiscardHandler)).Run(ctx, l) })
		defer serving.Wait()
		defer cancel()
		c := admin.NewRemoteClient("m1:9995", l.dial)
		defer c.Close()
		f(t, m, c, l)
	})
}

func TestStaleAnswersAreMarked(t *testing.T) {
	withCutOff(t, func(t *testing.T, m *cutOff, _ *admin.Client, l pipes) {
		web := http.Client{Transport: &http.Transport{
			DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return l.dial(ctx) },
		}}
		get := func(path string) (header, body string) {
			req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://rootd"+path, nil)
			resp, err := web.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			b, _ := io.ReadAll(resp.Body)
			return resp.Header.Get("Rootd-Stale"), strings.TrimSpace(string(b))
		}
		const mark = `"stale":{"seconds":25}`
		for path, want := range map[string]string{
			"/v1/status":           mark + "}",
			"/v1/tokens":           `{` + mark + `,"tokens":[]}`,
			"/v1/peers":            `{"end":{"count":1},` + mark + "}",
			"/v1/peers/0000000002": `not found",` + mark + "}",
			"/v1/active":           `{"m1":7}`, // a field would count as a member
		} {
			m.healed.Store(false)
			if header, body := get(path); header != "25" || !strings.HasSuffix(body, want) {
				t.Errorf("GET %s: Rootd-Stale %q, body %s; want 25, and the end %s", path, header, body, want)
			}
			m.healed.Store(true)
			if header, body := get(path); header != "" || strings.Contains(body, "stale") {
				t.Errorf("GET %s at a current member: Rootd-Stale %q, body %s; want no mark", path, header, body)
			}
		}
	})
}

func TestReadsThatMustBeCurrent(t *testing.T) {
	withCutOff(t, func(t *testing.T, m *cutOff, c *admin.Client, _ pipes) {
		reads := &admin.Reads{MustBeCurrent: true}
		ctx := admin.WithReads(t.Context(), reads)
		if _, err := c.Peer(ctx, 2); !errors.Is(err, admin.ErrUnavailable) {
			t.Errorf("Peer() that an old state lacks = %v, want ErrUnavailable", err)
		}
		time.AfterFunc(5*time.Second, func() { m.healed.Store(true) })
		if _, err := c.Planet(ctx); err != nil || reads.Stale() != nil {
			t.Errorf("Planet() during an election = %v, stale %v; want a current answer", err, reads.Stale())
		}
		if _, err := c.PublishPlanet(ctx, []byte{1}); err != nil {
			t.Fatal(err)
		}
		m.healed.Store(false)
		if _, err := c.Planet(ctx); err != nil || reads.Stale() == nil {
			t.Errorf("Planet() after a change = %v, stale %v; want a stale answer", err, reads.Stale())
		}
	})
}

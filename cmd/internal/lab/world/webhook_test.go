package world

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

const hookSecret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"

// receiver is the web server of all webhooks on an earth.
type receiver struct {
	t      *testing.T
	status atomic.Int32

	mu    sync.Mutex // guards what follows
	taken []string   // path and type of each event
	tries int
}

func (r *receiver) RoundTrip(q *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(q.Body)
	verifier, _ := standardwebhooks.NewWebhook(hookSecret)
	var e struct{ Type, Text string }
	if err := verifier.Verify(body, q.Header); err != nil || json.Unmarshal(body, &e) != nil || e.Text == "" {
		r.t.Errorf("%s: %v", body, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tries++; r.status.Load() == http.StatusOK {
		r.taken = append(r.taken, q.URL.Path+" "+e.Type)
	}
	return &http.Response{StatusCode: int(r.status.Load()), Body: http.NoBody}, nil
}

// got checks the events since the last call, and returns the number of requests.
func (r *receiver) got(want ...string) (tries int) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Sort(r.taken); !slices.Equal(r.taken, want) {
		r.t.Errorf("the server has taken %q, want %q", r.taken, want)
	}
	tries, r.taken, r.tries = r.tries, nil, 0
	return tries
}

// withWebhooks runs f with a webhook for all subjects but problems, and one for members.
func withWebhooks(t *testing.T, members int, f func(*lan, *receiver)) {
	t.Helper()
	inWorld(t, 1, members, nil, func(w *world) {
		ctx, cancel := context.WithCancel(w.Context())
		w.closers = append(w.closers, cancel)
		r := &receiver{t: w.T}
		r.status.Store(http.StatusOK)
		w.web.server.Store(new(http.RoundTripper(r)))
		all := []string{admin.SubjectDevice, admin.SubjectMember, admin.SubjectBackup}
		for name, subjects := range map[string][]string{"all": all, "members": {admin.SubjectMember}} {
			q := &admin.NewWebhook{Name: name, URL: "https://hooks.example/" + name, Secret: hookSecret, Subjects: subjects}
			if _, err := w.leader().Webhooks.AddWebhook(ctx, q); err != nil {
				w.Fatal(err)
			}
		}
		f(w.lan(ctx), r)
	})
}

// asks makes a new device ask for a network.
func (l *lan) asks(id vl2.NetworkID) *laptop {
	d := &laptop{device: l.device(l.leader().host, false), in: id}
	d.mu.Lock()
	d.joined = d
	d.mu.Unlock()
	d.ask(askHello, nil)
	time.Sleep(time.Second)
	d.renew()
	time.Sleep(time.Second)
	return d
}

// TestWebhooksOncePerCluster: each event arrives once, also when the leader dies. Restarts and invited devices are no events.
func TestWebhooksOncePerCluster(t *testing.T) {
	long(t)
	withWebhooks(t, 3, func(l *lan, r *receiver) {
		l.changeAt(l.hosts[0], l.asks(l.id).authorized(true))
		l.hosts[1].stop()
		time.Sleep(20 * time.Second)
		l.hosts[1].start()
		l.settle()
		time.Sleep(time.Minute)
		r.got()

		l.asks(l.id)
		time.Sleep(20 * time.Second)
		r.got("/all device.waiting")

		// The server is down while an event is queued, and then the leader dies.
		r.status.Store(http.StatusBadGateway)
		l.asks(l.id)
		l.asks(l.id)
		time.Sleep(90 * time.Second)
		if notices := l.hosts[2].running().Webhooks.ListProblems(); len(notices) != 1 || !strings.Contains(notices[0].Text, "status 502") {
			l.Errorf("notices: %q", notices)
		}
		dead := l.leader().host
		dead.kill()
		r.status.Store(http.StatusOK)
		time.Sleep(100 * time.Second)
		r.got("/all device.waiting", "/all member.down", "/members member.down")
		dead.start()
		l.settle()
		time.Sleep(10 * time.Second)
		r.got("/all member.up", "/members member.up")
		if notices := dead.running().Webhooks.ListProblems(); notices != nil {
			l.Errorf("notices: %q", notices)
		}
	})
}

// TestWebhookTestEndsThePause: who has repaired the server, and tested it, does not wait for the next retry.
func TestWebhookTestEndsThePause(t *testing.T) {
	withWebhooks(t, 1, func(l *lan, r *receiver) {
		r.status.Store(http.StatusInternalServerError)
		l.asks(l.id)
		time.Sleep(100 * time.Second) // the next try is more than a minute away
		r.status.Store(http.StatusOK)
		if _, err := l.leader().Webhooks.TestWebhook(l.ctx, "all"); err != nil {
			l.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		r.got("/all device.waiting", "/all test")
	})
}

// TestWebhooksGiveUp: a server that is down gets few requests, and none after six hours.
func TestWebhooksGiveUp(t *testing.T) {
	long(t)
	withWebhooks(t, 1, func(l *lan, r *receiver) {
		r.status.Store(http.StatusInternalServerError)
		l.asks(l.id)
		time.Sleep(6*time.Hour + 15*time.Minute)
		if tries := r.got(); tries < 30 || tries > 50 {
			l.Errorf("%d requests", tries)
		}
		time.Sleep(15 * time.Minute)
		if hooks, _ := l.leader().Webhooks.Webhooks(l.ctx); r.got() > 0 || hooks[0].Waiting+hooks[1].Waiting > 0 {
			l.Errorf("it has not given up: %+v", hooks)
		}
	})
}

// TestRefusedEventHoldsUpNoOther: the server refuses one event, takes the next, and takes the first one later.
func TestRefusedEventHoldsUpNoOther(t *testing.T) {
	withWebhooks(t, 1, func(l *lan, r *receiver) {
		var refusedID atomic.Pointer[string]
		l.web.server.Store(new(http.RoundTripper(roundTripFunc(func(q *http.Request) (*http.Response, error) {
			id := q.Header.Get("webhook-id")
			if refusedID.CompareAndSwap(nil, &id); *refusedID.Load() == id {
				return &http.Response{StatusCode: http.StatusBadRequest, Body: io.NopCloser(strings.NewReader("invalid_payload"))}, nil
			}
			return r.RoundTrip(q)
		}))))
		l.asks(l.id)
		time.Sleep(30 * time.Second)
		l.asks(l.id)
		time.Sleep(time.Minute)
		r.got("/all device.waiting")
		if notices := l.leader().Webhooks.ListProblems(); len(notices) != 1 || !strings.Contains(notices[0].Text, "status 400: invalid_payload") {
			l.Errorf("notices: %q", notices)
		}
		refusedID.Store(new(""))
		time.Sleep(100 * time.Second)
		r.got("/all device.waiting")
		if notices := l.leader().Webhooks.ListProblems(); notices != nil {
			l.Errorf("notices: %q", notices)
		}
	})
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(q *http.Request) (*http.Response, error) { return f(q) }

// TestWebhookThatIsGone: after status 410 it gets nothing, until a test passes.
func TestWebhookThatIsGone(t *testing.T) {
	withWebhooks(t, 1, func(l *lan, r *receiver) {
		r.status.Store(http.StatusGone)
		for range 2 {
			l.asks(l.id)
			time.Sleep(time.Minute)
		}
		if hooks, _ := l.leader().Webhooks.Webhooks(l.ctx); r.got() != 1 || !hooks[0].Disabled || hooks[0].Waiting > 0 {
			l.Errorf("it is not disabled after one request: %+v", hooks)
		}
		r.status.Store(http.StatusOK)
		if _, err := l.leader().Webhooks.TestWebhook(l.ctx, "all"); err != nil {
			l.Fatal(err)
		}
		l.asks(l.id)
		time.Sleep(time.Minute)
		r.got("/all device.waiting", "/all test")
	})
}

package admin

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/vl2"
)

// namingMember has the network home, whose devices can be renamed.
type namingMember struct {
	Source
	unusedNetworks
	devices []DeviceName

	beforeChange  func() // runs between the lookup of a name and the change; may be nil
	expected      []byte // as the log stores it with a key
	losesAnswers  bool   // each request after the first change is a repetition
	confirmations int
}

type unusedNetworks interface{ Networks }

func newNamingMember() *namingMember {
	return &namingMember{devices: []DeviceName{{0xaa00000001, "laptop", 1}, {0xaa00000002, "phone", 1}}}
}

func (*namingMember) Networks(context.Context) ([]Network, error) {
	return []Network{{ID: 0xdb00000000100000, Name: "home"}}, nil
}

func (m *namingMember) DeviceNames(context.Context, vl2.NetworkID) ([]DeviceName, error) {
	return slices.Clone(m.devices), nil
}

func (*namingMember) DevicesLater(_ context.Context, q *DeviceChanges) func() []Device {
	return func() []Device { return []Device{{Address: q.Devices[0].Address}} }
}

func (m *namingMember) ChangeDevices(ctx context.Context, q *DeviceChanges) ([]Device, error) {
	if m.beforeChange != nil {
		m.beforeChange()
		m.beforeChange = nil
	}
	change, attempt := &q.Devices[0], AttemptOf(ctx)
	d := &m.devices[slices.IndexFunc(m.devices, func(d DeviceName) bool { return d.Address == change.Address })]
	switch {
	case attempt.Repeated:
	case change.Revision != 0 && change.Revision != d.Revision:
		return nil, Refuse("", "the device has changed", "")
	default:
		d.Name, d.Revision, m.expected = change.Name, d.Revision+1, attempt.Expected
	}
	return []Device{{Address: d.Address, Name: d.Name}}, nil
}

func (m *namingMember) Confirm(ctx context.Context, _ string) error {
	return ConfirmOnce(ctx, func(context.Context) error {
		m.confirmations++
		return nil
	})
}

func (m *namingMember) Staleness(ctx context.Context) *Stale {
	_ = m.Confirm(ctx, "") // never fails
	return nil
}

func (m *namingMember) Once(ctx context.Context, _ string, _ *KeyedRequest, run RunFunc) (Reply, error) {
	if m.losesAnswers && m.expected != nil {
		*AttemptOf(ctx) = Attempt{Repeated: true, Expected: m.expected}
	}
	return run(ctx), nil
}

// directTransport passes requests to a server without a connection.
type directTransport struct{ *Server }

func (t directTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if key := r.Header[strings.ToLower(IdempotencyHeader)]; key != nil { // a server reads it under its canonical name
		r.Header[IdempotencyHeader] = key
	}
	w := httptest.NewRecorder()
	t.mux.ServeHTTP(w, r)
	return w.Result(), nil
}

func clientOf(m *namingMember) *Client {
	return &Client{http: http.Client{Transport: directTransport{NewServer(m, slog.New(slog.DiscardHandler))}}}
}

func rename(ctx context.Context, c *Client, device, name string) (*CommandResult, error) {
	q := &DevicesCommand{Names: []string{device}, Name: name}
	q.Mark(&q.Name)
	return c.RunNetworkCommand(ctx, &NetworkCommand{Network: "home", Devices: q})
}

// indexedMember counts how often all names are read.
type indexedMember struct {
	*namingMember
	fullReads int
}

func (m *indexedMember) DeviceNames(ctx context.Context, id vl2.NetworkID) ([]DeviceName, error) {
	m.fullReads++
	return m.namingMember.DeviceNames(ctx, id)
}

func (m *indexedMember) DeviceNamesLike(_ vl2.NetworkID, texts []string) []DeviceName {
	return slices.DeleteFunc(slices.Clone(m.devices), func(d DeviceName) bool { return !slices.Contains(texts, d.Name) })
}

func TestOnlyAMistakeReadsAllNames(t *testing.T) {
	m := &indexedMember{namingMember: newNamingMember()}
	found, err := resolveDevices(t.Context(), m, 1, []string{"laptop, phone", "bb00000001"}, true)
	if len(found) != 3 || err != nil || m.fullReads != 0 {
		t.Errorf("got %v and %v after %d reads", found, err, m.fullReads)
	}
	_, err = resolveDevices(t.Context(), m, 1, []string{"laptpo"}, true)
	if e, ok := errors.AsType[*Error](err); !ok || !strings.Contains(e.Hint, "laptop") {
		t.Errorf("got %v", err)
	}
}

func TestCommandFollowsANameThatMoves(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile []string // the new names of both devices
		want      string   // their names afterwards
		err       error
	}{
		"to another device": {[]string{"old", "laptop"}, "old new", nil},
		"away":              {[]string{"old", "phone"}, "old phone", ErrNotFound},
		"not at all":        {[]string{"laptop", "tablet"}, "new tablet", nil},
	} {
		m := newNamingMember()
		m.beforeChange = func() {
			for i, name := range c.meanwhile {
				m.devices[i].Name, m.devices[i].Revision = name, 2
			}
		}
		_, err := rename(t.Context(), clientOf(m), "laptop", "new")
		if got := m.devices[0].Name + " " + m.devices[1].Name; got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: the devices are called %q, and the error is %v; want %q and %v", name, got, err, c.want, c.err)
		}
	}
}

func TestCommandRefusesAnAmbiguousDevice(t *testing.T) {
	_, err := rename(t.Context(), clientOf(newNamingMember()), "aa", "new")
	if !errors.Is(err, ErrRefused) || !strings.HasPrefix(err.Error(), "2 devices match aa") {
		t.Errorf("got %v, want a refusal that names both devices", err)
	}
}

func TestRepeatedCommandKeepsItsDevice(t *testing.T) {
	m := newNamingMember()
	m.losesAnswers = true
	client := clientOf(m)
	for attempt := range 2 {
		r, err := rename(WithIdempotencyKey(t.Context(), "key"), client, "laptop", "new")
		if err != nil || r.Devices[0].Address != m.devices[0].Address || r.Devices[0].Name != "new" {
			t.Errorf("attempt %d: got %+v and %v, want the first device with its new name", attempt, r, err)
		}
		m.devices[1].Name = "laptop"
	}
}

func TestRequestsShareAConfirmation(t *testing.T) {
	for name, c := range map[string]struct {
		once        bool
		pause       time.Duration
		otherServer bool
		want        int
	}{
		"of one command":         {once: true, want: 1},
		"of another client":      {want: 2},
		"after a pause":          {once: true, pause: confirmedFor, want: 2},
		"after a member's start": {once: true, otherServer: true, want: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, ctx := newNamingMember(), WithReads(t.Context(), &Reads{ConfirmOnce: c.once})
			first, second := clientOf(m), clientOf(m)
			if !c.otherServer {
				second = first
			}
			_, strangerErr := second.Networks(t.Context()) // this confirmation may be older than the command
			m.confirmations = 0
			_, readErr := first.Networks(ctx)
			time.Sleep(c.pause)
			_, changeErr := rename(ctx, second, "laptop", "new")
			if err := errors.Join(strangerErr, readErr, changeErr); err != nil || m.confirmations != c.want {
				t.Errorf("%s: %d confirmations, want %d; error: %v", name, m.confirmations, c.want, err)
			}
		})
	}
}

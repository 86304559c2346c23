package netadmin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	//nolint:depguard // the state machine takes its entries
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const frontEndToken = "secret"

func newFrontEndAPI(t testing.TB) (*logtest.Log, *controllerapi.Server) {
	t.Helper()
	_, l := logtest.New(t)
	log := slog.New(slog.DiscardHandler)
	return l, controllerapi.NewServer(&FrontEnds{Service: newService(t, l)}, frontEndToken, log)
}

// TestStopFinishesChanges: a stopping server finishes the changes in progress, and accepts no new ones.
func TestStopFinishesChanges(t *testing.T) {
	l, s := newFrontEndAPI(t)
	synctest.Test(t, func(t *testing.T) { // with the fake clock, the shutdown timeout cannot expire on a busy machine
		l.Entered, l.Proceed = make(chan struct{}), make(chan struct{})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		pipe := &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}
		ended := make(chan error, 1)
		go func() { ended <- s.Run(ctx, pipe) }()
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: pipe.dial}}
		create := func() (int, error) {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://member/controller/network", strings.NewReader("{}"))
			if err != nil {
				return 0, err
			}
			r.Header.Set("X-ZT1-Auth", frontEndToken)
			a, err := client.Do(r)
			if err != nil {
				return 0, err
			}
			return a.StatusCode, a.Body.Close()
		}
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			if status, err := create(); status != http.StatusOK || err != nil {
				t.Errorf("the change that had begun: %d, %v", status, err)
			}
		}()
		<-l.Entered
		stop()
		<-pipe.closed
		if _, err := create(); err == nil {
			t.Error("it took another change")
		}
		close(l.Proceed)
		<-answered
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// pipeListener accepts connections in memory.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	here, there := net.Pipe()
	select {
	case l.conns <- there:
		return here, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func request(t testing.TB, s http.Handler, method, path, body string) (int, string) {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
	r.Header.Set("X-ZT1-Auth", frontEndToken)
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

const (
	frontEndNetwork = "/controller/network/5ac2acf3d2000001"
	frontEndDevice  = frontEndNetwork + "/member/1122334455"
)

// TestLooseBodies: the API accepts what ZeroTier's controller accepts, and ignores invalid values.
func TestLooseBodies(t *testing.T) {
	_, s := newFrontEndAPI(t)
	for _, c := range []struct{ path, body, want string }{
		{frontEndNetwork, `{"private": "no", "mtu": "1400", "enableBroadcast": 0}`, `{"private": false, "mtu": 1400, "enableBroadcast": false}`},
		{frontEndNetwork, `{"private": null, "mtu": 5, "enableBroadcast": {}}`, `{"private": true, "mtu": 1280, "enableBroadcast": false}`},
		{frontEndNetwork, `[]`, `{"mtu": 1280}`},
		{frontEndNetwork, `{"v4AssignMode": "zt", "v6AssignMode": "rfc4193,6plane"}`, `{"v4AssignMode": {"zt": true}, "v6AssignMode": {"6plane": true, "rfc4193": true, "zt": false}}`},
		{
			frontEndNetwork, `{"routes": [{"target": "10.1.2.3/16", "via": "fd00::1"}, {"target": "10.1.0.0"}, 7, {"target": "fd00::/64", "via": "fd00::1/64"}]}`,
			`{"routes": [{"target": "10.1.0.0/16", "via": null}, {"target": "fd00::/64", "via": "fd00::1"}]}`,
		},
		{frontEndNetwork, `{"tags": [{"id": 9}, {"id": "2", "default": 1}, {"id": 9, "default": 4}]}`, `{"tags": [{"default": 1, "id": 2}, {"default": 4, "id": 9}]}`},
		{frontEndNetwork, `{"dns": {"domain": "home.arpa", "servers": ["10.1.0.1", "x"]}}`, `{"dns": {"domain": "home.arpa", "servers": ["10.1.0.1"]}}`},
		{frontEndNetwork, `{"dns": []}`, `{"dns": {"domain": "home.arpa", "servers": ["10.1.0.1"]}}`},
		{frontEndNetwork, `{"name": "` + strings.Repeat("ä", 63) + `"}`, `{"name": "` + strings.Repeat("ä", 63) + `"}`},
		{frontEndNetwork, `{"name": "a\nb", "mine": {"n": 12345678901234567890, "s": "<&>"}}`, `{"name": "a b", "mine": {"n": 12345678901234567890, "s": "<&>"}}`},
		{frontEndNetwork, `{"also": 1, "id": "x", "clock": 5}`, `{"mine": {"n": 12345678901234567890, "s": "<&>"}, "also": 1, "id": "5ac2acf3d2000001", "clock": null}`},
		{frontEndNetwork, `{"mine": null}`, `{"mine": null, "also": 1}`},
		{frontEndDevice, `{"authorized": "True", "ipAssignments": ["10.1.0.5/16", "fe80::1%eth0", null, "10.1.0.5"]}`, `{"authorized": true, "ipAssignments": ["10.1.0.5"]}`},
		{frontEndDevice, `{"authorized": "false", "tags": [[3, 1], [1, "2"], 5, [1]], "capabilities": [4, 2, 4], "note": "mine"}`, `{"authorized": false, "tags": [[1, 2], [3, 1]], "capabilities": [2, 4], "note": "mine"}`},
		{frontEndDevice, `{"tags": null, "capabilities": {}, "ipAssignments": "10.1.0.6"}`, `{"tags": [[1, 2], [3, 1]], "ipAssignments": ["10.1.0.5"], "note": "mine"}`},
	} {
		status, got := request(t, s, http.MethodPost, c.path, c.body)
		if status != http.StatusOK {
			t.Fatalf("%.300s: %d %s", c.body, status, got)
		}
		var all, want map[string]json.RawMessage
		if err := json.Unmarshal([]byte(got), &all); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(c.want), &want); err != nil {
			t.Fatal(err)
		}
		for k, v := range want {
			a, b := new(bytes.Buffer), new(bytes.Buffer)
			if all[k] == nil {
				all[k] = json.RawMessage("null")
			}
			_ = json.Compact(a, all[k])
			_ = json.Compact(b, v)
			json.HTMLEscape(b, bytes.Clone(b.Bytes()))
			if !strings.HasSuffix(b.String(), a.String()) {
				t.Errorf("%.300s: %s is %s, want %s", c.body, k, a, v)
			}
		}
	}
}

// TestAccess: nothing is answered without the token, and large or broken bodies cost little.
func TestAccess(t *testing.T) {
	_, s := newFrontEndAPI(t)
	for _, c := range []struct {
		method, path, header, value string
		want                        int
	}{
		{"GET", "/status", "", "", 401},
		{"GET", "/status", "X-ZT1-Auth", "wrong", 401},
		{"GET", "/status", "X-ZT1-Auth", "", 401},
		{"GET", "/status", "x-zt1-auth", frontEndToken, 200},
		{"GET", "/status", "Authorization", "Bearer " + frontEndToken, 200},
		{"GET", "/status?auth=" + frontEndToken, "", "", 200},
		{"GET", "/status?auth=" + frontEndToken, "X-ZT1-Auth", "wrong", 401},
		{"GET", "/nothing", "", "", 401},
		{"POST", "/controller/network", "", "", 401},
		{"GET", "/health", "", "", 401}, // from 192.0.2.1
		{"OPTIONS", "/status", "X-ZT1-Auth", frontEndToken, 404},
		{"GET", "/controller/network/", "X-ZT1-Auth", frontEndToken, 404},
		{"GET", "/controller/network/5ac2acf3d200001", "X-ZT1-Auth", frontEndToken, 404},
		{"POST", "/controller/network/0011223344______", "X-ZT1-Auth", frontEndToken, 400},
	} {
		r := httptest.NewRequestWithContext(t.Context(), c.method, c.path, strings.NewReader("{}"))
		if c.header != "" {
			r.Header.Set(c.header, c.value)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("%s %s with %s %q: %d, want %d", c.method, c.path, c.header, c.value, w.Code, c.want)
		}
	}
	for body, want := range map[string]int{"": 500, "{": 500, "{} {}": 500, `{"x": "` + strings.Repeat("x", 3<<20) + `"}`: 413} {
		if status, answer := request(t, s, http.MethodPost, frontEndNetwork, body); status != want || !json.Valid([]byte(answer)) {
			t.Errorf("%.10q: %d %.200s, want %d", body, status, answer, want)
		}
	}
}

// TestNoLeader: without a leader, reads work, and changes fail with a status that makes clients retry.
func TestNoLeader(t *testing.T) {
	l, s := newFrontEndAPI(t)
	request(t, s, http.MethodPost, frontEndNetwork, "{}")
	l.Down = true
	for method, want := range map[string]int{http.MethodGet: 200, http.MethodPost: 503, http.MethodDelete: 503} {
		if status, answer := request(t, s, method, frontEndNetwork, `{"name": "x"}`); status != want {
			t.Errorf("%s: %d %s", method, status, answer)
		}
	}
}

// TestDeleteAndChange: zero-ui deletes and changes a device at the same time, and crashes if either fails.
func TestDeleteAndChange(t *testing.T) {
	_, s := newFrontEndAPI(t)
	request(t, s, http.MethodPost, frontEndNetwork, "{}")
	for range 300 {
		request(t, s, http.MethodPost, frontEndDevice, `{"authorized": true}`)
		var wg sync.WaitGroup
		for _, method := range []string{http.MethodDelete, http.MethodPost} {
			wg.Go(func() {
				if status, answer := request(t, s, method, frontEndDevice, `{"authorized": false, "ipAssignments": []}`); status != http.StatusOK {
					t.Errorf("%s: %d %s", method, status, answer)
				}
			})
		}
		wg.Wait()
	}
}

// TestIdleConnections: idle connections do not block other clients for long, and do not delay the shutdown.
func TestIdleConnections(t *testing.T) {
	_, s := newFrontEndAPI(t)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, l) }()
	for range 100 {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	r, err := http.Get("http://" + l.Addr().String() + "/health")
	if err != nil {
		t.Fatal(err)
	}
	r.Body.Close()
	if r.StatusCode != http.StatusOK {
		t.Errorf("health from this machine: %d", r.StatusCode)
	}
	stop()
	select {
	case err := <-done:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(10 * time.Second):
		t.Error("the server does not end while clients are connected")
	}
}

// FuzzBodies: every body is accepted or refused. Posting a response back changes nothing.
func FuzzBodies(f *testing.F) {
	for _, body := range []string{
		`{}`, `{"name": "a", "private": "false", "mine": [1, {"a": null}]}`, `{"v4AssignMode": {"zt": "true"}, "v6AssignMode": "zt"}`,
		`{"routes": [{"target": "10.0.0.0/8", "via": "10.0.0.1"}], "ipAssignmentPools": [{"ipRangeStart": "10.0.0.1", "ipRangeEnd": "10.0.0.9"}]}`,
		`{"rules": [{"type": "MATCH_ICMP", "icmpType": 8, "icmpCode": null}, {"type": "ACTION_TEE", "address": "1122334455"}], "capabilities": [{"id": 1, "rules": [{"type": "ACTION_DROP"}]}], "tags": [{"id": 1, "default": null}]}`,
		`{"dns": {"domain": "x", "servers": ["::1"]}, "mtu": 1e9, "multicastLimit": -1, "remoteTraceTarget": "1122334455", "remoteTraceLevel": "7"}`,
		`{"authorized": 1, "ipAssignments": ["10.0.0.1"], "tags": [[1, 2]], "capabilities": [1], "name": 7, "activeBridge": true, "noAutoAssignIps": "t"}`,
	} {
		f.Add([]byte(body))
	}
	_, s := newFrontEndAPI(f) // shared by all inputs, because the setup is slower than a request
	f.Fuzz(func(t *testing.T, body []byte) {
		request(t, s, http.MethodDelete, frontEndNetwork, "")
		if status, answer := request(t, s, http.MethodPost, frontEndNetwork, "{}"); status != http.StatusOK {
			t.Fatal(status, answer)
		}
		for _, path := range []string{frontEndNetwork, frontEndDevice} {
			status, first := request(t, s, http.MethodPost, path, string(body))
			if !json.Valid([]byte(first)) {
				t.Fatalf("%d %q", status, first)
			}
			if status != http.StatusOK {
				continue
			}
			if status, second := request(t, s, http.MethodPost, path, first); status != http.StatusOK || second != first {
				t.Errorf("sent back: %d\n%s", status, cmp.Diff(first, second))
			}
		}
	})
}

// TestManyDevices: lists of 100,000 devices are streamed.
func TestManyDevices(t *testing.T) {
	if testing.Short() {
		t.Skip("makes 100,000 devices")
	}
	const devices = 100_000
	l, s := newFrontEndAPI(t)
	if status, answer := request(t, s, http.MethodPost, frontEndNetwork, "{}"); status != http.StatusOK {
		t.Fatal(answer)
	}
	id := vl2.MakeNetworkID(logtest.Identity(t).Address, 1)
	for first := 0; first < devices; first += network.MaxDeviceChanges {
		var cs network.DeviceChanges
		for i := range network.MaxDeviceChanges {
			cs = append(cs, network.DeviceChange{Set: network.DeviceAuthorized, To: network.Device{Network: id, Address: vl1.Address(first + i + 1), Authorized: true}})
		}
		if _, err := l.Propose(t.Context(), fsm.Devices{DeviceChanges: cs}); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{frontEndNetwork + "/member", "/unstable" + frontEndNetwork + "/member"} {
		w := &counter{header: http.Header{}}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
		r.Header.Set("X-ZT1-Auth", frontEndToken)
		began := time.Now()
		s.ServeHTTP(w, r)
		took := time.Since(began)
		if w.most > 64<<10 || w.total < devices*len(`"0000000001":1,`) {
			t.Errorf("%s: %d bytes, up to %d at a time", path, w.total, w.most)
		}
		t.Logf("%s: %d devices, %d bytes in %s", path, devices, w.total, took.Round(time.Millisecond))
	}
	began := time.Now()
	for i := range 1000 {
		if status, answer := request(t, s, http.MethodGet, fmt.Sprintf("%s/member/%010x", frontEndNetwork, i+1), ""); status != http.StatusOK {
			t.Fatal(answer)
		}
	}
	t.Logf("1,000 devices one by one in %s", time.Since(began).Round(time.Millisecond))
}

// counter is a client that counts what it gets.
type counter struct {
	header      http.Header
	total, most int
}

func (c *counter) Header() http.Header { return c.header }
func (c *counter) WriteHeader(int)     {}
func (c *counter) Write(b []byte) (int, error) {
	c.total, c.most = c.total+len(b), max(c.most, len(b))
	return len(b), nil
}

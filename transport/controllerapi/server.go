// Package controllerapi serves the HTTP API of ZeroTier's own controller, version 1.14, so that front ends for it such as ztncui,
// ZTNET and zero-ui, and scripts, work with any member of a cluster.
//
//	server.go   access, limits, and the routes
//	change.go   requests that change something
//	limits.go   what is too large for a network or a device
//	network.go  networks as JSON
//	device.go   devices in networks, which the API calls members, and peers
//
// Reads are answered from the member's own view, with or without a quorum. Changes go through the log, and are in the view before the response
// is sent. Some front ends crash on an error. So this API accepts whatever ZeroTier's controller accepts, and ignores invalid values.
// It refuses what it cannot store whole.
//
// [NewServer] starts nothing. [Server.Run] serves until its context ends. A Server may be used from any goroutine.
package controllerapi

import (
	"bytes"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/net/netutil"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Source is what the API serves. [admin.Networks] makes the changes.
type Source interface {
	admin.Networks
	// Describe describes the member. It fails until the member has caught up with the log.
	Describe() (*Controller, error)
	// Members yields the devices of a network from first to last inclusive, sorted by address.
	Members(id vl2.NetworkID, first, last vl1.Address) iter.Seq[*Device]
	// Revisions yields all devices of a network with their revision.
	Revisions(id vl2.NetworkID) iter.Seq2[vl1.Address, uint64]
	// Holder returns the device of a network that has an IP address; 0: a service has it.
	Holder(id vl2.NetworkID, ip netip.Addr) (vl1.Address, bool)
	// Online returns the devices that are connected to any member. If only is not 0, it returns at most that device. Data from other members may
	// be some seconds old.
	Online(ctx context.Context, only vl1.Address) []Peer
}

// Controller is what front ends see of the member itself.
type Controller struct {
	Identity        vl1.Identity
	PlanetID        uint64
	PlanetTimestamp uint64
	Software        string           // with its version
	Listen          []netip.AddrPort // UDP
	Endpoints       []netip.AddrPort // public
}

// The ZeroTier version that this API imitates. Front ends show it, and some scripts compare it.
const major, minor, revision = 1, 14, 1

const (
	// changeWithin is how long a change waits for a leader. ztncui and zero-ui wait forever, but crash on an error. Other front ends time out
	// after five or ten seconds, so waiting longer would not help them.
	changeWithin = 9 * time.Second

	maxBody     = 2 << 20
	maxHeader   = 16 << 10
	maxConns    = 2048 // at each address; front ends ask for a thousand devices at once
	maxChanges  = 64   // concurrent changes; each holds its body in memory
	readWithin  = 10 * time.Second
	writeWithin = time.Minute // a list of 100,000 devices to a slow client
	idleFor     = 30 * time.Second
)

// Server serves the API.
type Server struct {
	source Source
	token  string
	log    *slog.Logger
	mux    *http.ServeMux
	routes []string // see [Routes]

	changes chan struct{} // semaphore for maxChanges
}

// NewServer returns a server that has not started. Callers need the token.
func NewServer(source Source, token string, log *slog.Logger) *Server {
	s := &Server{
		source: source, token: token, log: log, mux: http.NewServeMux(),
		changes: make(chan struct{}, maxChanges),
	}
	get := func(path string, answer func(r *http.Request) (any, error)) {
		s.handle("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			v, err := answer(r)
			s.answer(w, r, v, err)
		})
	}
	change := func(method, path string, answer changeFunc) {
		s.handle(method+" "+path, func(w http.ResponseWriter, r *http.Request) { s.change(w, r, answer).Send(w) })
	}
	get("/status", s.status)
	get("/health", s.health)
	get("/controller", s.controller)
	get("/peer", s.peers)
	get("/peer/{address}", s.peer)

	const networks = "/controller/network"
	get(networks, s.networks)
	get(networks+"/{id}", s.network)
	get(networks+"/{id}/member", s.memberRevisions)
	get(networks+"/{id}/member/{address}", s.member)
	get("/unstable"+networks, s.allNetworks)
	get("/unstable"+networks+"/{id}/member", s.allMembers)
	for _, method := range []string{http.MethodPost, http.MethodPut} {
		change(method, networks, s.setNetwork)
		change(method, networks+"/{id}", s.setNetwork)
		change(method, networks+"/{id}/member/{address}", s.setMember)
		change(method, "/network/{id}", joinNetwork)
	}
	change(http.MethodDelete, networks+"/{id}", s.deleteNetwork)
	change(http.MethodDelete, networks+"/{id}/member/{address}", s.deleteMember)

	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { s.answer(w, r, nil, errNotFound) })

	// Networks that the controller itself has joined. rootd is not a device, so there are none.
	get("/network", func(*http.Request) (any, error) { return []string{}, nil })
	get("/network/{id}", func(*http.Request) (any, error) { return nil, errNotJoined })
	change(http.MethodDelete, "/network/{id}", func(context.Context, *http.Request, map[string]any) (any, error) { return object{}, nil })
	return s
}

func (s *Server) handle(pattern string, answer http.HandlerFunc) {
	s.routes = append(s.routes, pattern)
	s.mux.HandleFunc(pattern, answer)
}

// Routes returns all routes of the API, as patterns of [http.ServeMux].
func Routes() []string { return NewServer(nil, "", nil).routes }

// object is a JSON object. Its keys are written sorted, as in ZeroTier's controller.
type object = map[string]any

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.allowed(r) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(w, "{}") // the client may have disconnected
		return
	}
	if r.Method == http.MethodGet && r.URL.Path != "/health" {
		admin.SyncQuickly(r.Context(), s.source, w.Header())
	}
	s.mux.ServeHTTP(w, r)
}

// allowed checks the token. It can be in three places, and the first one that is present counts.
func (s *Server) allowed(r *http.Request) bool {
	if r.URL.Path == "/health" && r.Method == http.MethodGet {
		if from, err := netip.ParseAddrPort(r.RemoteAddr); err == nil && from.Addr().Unmap().IsLoopback() {
			return true
		}
	}
	given := ""
	if h := r.Header.Values("X-ZT1-Auth"); len(h) > 0 {
		given = h[0]
	} else if q := r.URL.Query(); q.Has("auth") {
		given = q.Get("auth")
	} else {
		given, _ = strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	}
	return subtle.ConstantTimeCompare([]byte(given), []byte(s.token)) == 1
}

// Run serves the listeners until ctx ends. Then it gives open requests two seconds and returns nil.
func (s *Server) Run(ctx context.Context, listeners ...net.Listener) error {
	limited := make([]net.Listener, len(listeners))
	for i, l := range listeners {
		limited[i] = netutil.LimitListener(l, maxConns)
	}
	return admin.Serve(ctx, "the controller's HTTP API", &http.Server{
		Handler: s, ReadTimeout: readWithin, WriteTimeout: writeWithin, IdleTimeout: idleFor, MaxHeaderBytes: maxHeader,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
	}, limited...)
}

// failure is a response with a status other than 200.
type failure struct {
	status int
	why    string // "": the answer has no body
	body   any    // instead of why
}

func (f *failure) Error() string { return f.why }

var (
	errNotFound  = &failure{status: http.StatusNotFound}
	errNotJoined = &failure{status: http.StatusNotFound, body: object{}}
)

// answer writes the answer to a request: v, or an error.
func (s *Server) answer(w http.ResponseWriter, r *http.Request, v any, err error) {
	long, ok := v.(list)
	if !ok || err != nil {
		s.reply(r, v, err).Send(w)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	out := &buffered{to: w}
	long(out)
	out.flush()
}

// reply encodes v, or an error.
func (s *Server) reply(r *http.Request, v any, err error) admin.Reply {
	reply := admin.Reply{Status: http.StatusOK}
	if err != nil {
		f := asFailure(err)
		if reply.Status, v = f.status, f.body; f.why != "" {
			s.log.Warn("request of a front end failed", "request", r.Method+" "+r.URL.Path, "error", f.why)
			v = object{"error": f.status, "description": f.why}
		}
	}
	if v == nil {
		return reply
	}
	if reply.Body, err = json.Marshal(v); err != nil {
		s.log.Error("cannot encode the answer to a front end", "request", r.Method+" "+r.URL.Path, "error", err)
		reply.Status = http.StatusInternalServerError
	}
	return reply
}

func asFailure(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	status := http.StatusBadRequest // the log refused the change, so a retry cannot help
	if e, ok := errors.AsType[*admin.Error](err); ok {
		status = e.Status
	} else if errors.Is(err, admin.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
		status = http.StatusServiceUnavailable
	}
	switch status {
	case http.StatusNotFound:
		return errNotFound
	case http.StatusConflict:
		status = http.StatusBadRequest
	}
	return &failure{status: status, why: err.Error()}
}

// list streams a response that may be too large for memory.
type list func(out *buffered)

// buffered collects small writes.
type buffered struct {
	bytes.Buffer
	to io.Writer
}

// value appends a JSON value.
func (b *buffered) value(v any) {
	text, err := json.Marshal(v)
	if err != nil {
		text = []byte("null") // records are plain data
	}
	b.Write(text)
	if b.Len() > 32<<10 {
		b.flush()
	}
}

func (b *buffered) flush() {
	_, _ = b.to.Write(b.Bytes()) // the client may have disconnected
	b.Reset()
}

func networkID(r *http.Request) (vl2.NetworkID, error) {
	id, err := vl2.ParseNetworkID(r.PathValue("id"))
	if err != nil {
		return 0, errNotFound
	}
	return id, nil
}

func deviceAddress(r *http.Request) (vl1.Address, error) {
	text := r.PathValue("address")
	a, err := vl1.ParseAddress(strings.ToLower(text))
	if err != nil || len(text) != 2*vl1.AddressLen || a.Reserved() {
		return 0, errNotFound
	}
	return a, nil
}

func version() object {
	return object{"version": fmt.Sprintf("%d.%d.%d", major, minor, revision), "versionMajor": major, "versionMinor": minor, "versionRev": revision, "versionBuild": 0}
}

func (s *Server) health(*http.Request) (any, error) {
	_, err := s.source.Describe()
	m := version()
	m["online"], m["clock"] = err == nil, time.Now().UnixMilli()
	return m, nil
}

func (s *Server) controller(*http.Request) (any, error) {
	if _, err := s.source.Describe(); err != nil {
		return nil, err
	}
	return object{"controller": true, "apiVersion": 4, "clock": time.Now().UnixMilli(), "databaseReady": true}, nil
}

func (s *Server) status(*http.Request) (any, error) {
	c, err := s.source.Describe()
	if err != nil {
		return nil, err
	}
	port := 0
	if len(c.Listen) > 0 {
		port = int(c.Listen[0].Port())
	}
	m := version()
	m["address"], m["publicIdentity"], m["online"], m["clock"] = c.Identity.Address, c.Identity.String(), true, time.Now().UnixMilli()
	m["planetWorldId"], m["planetWorldTimestamp"], m["tcpFallbackActive"] = c.PlanetID, c.PlanetTimestamp, false
	m["software"] = c.Software
	m["config"] = object{"settings": object{
		"primaryPort": port, "secondaryPort": 0, "tertiaryPort": 0, "allowSecondaryPort": false, "allowTcpFallbackRelay": false, "forceTcpRelay": false,
		"portMappingEnabled": false, "softwareUpdate": "disable", "softwareUpdateChannel": "release",
		"listeningOn": slashed(c.Listen), "surfaceAddresses": slashed(c.Endpoints),
	}}
	return m, nil
}

// slashed writes endpoints as the API does: "203.0.113.1/9993".
func slashed(list []netip.AddrPort) []string {
	texts := make([]string, len(list))
	for i, a := range list {
		texts[i] = fmt.Sprintf("%s/%d", a.Addr(), a.Port())
	}
	return texts
}

// joinNetwork answers a front end that asks its controller to join a network. rootd does not join networks, and the response reflects that.
func joinNetwork(_ context.Context, r *http.Request, _ map[string]any) (any, error) {
	id, err := networkID(r)
	if err != nil {
		return nil, err
	}
	return object{
		"id": id, "nwid": id, "name": "", "status": "PORT_ERROR", "type": "PRIVATE", "mac": "00:00:00:00:00:00", "mtu": 0, "netconfRevision": 0,
		"portDeviceName": "", "portError": -1, "assignedAddresses": []string{}, "routes": []string{}, "multicastSubscriptions": []string{},
		"dns": object{"domain": "", "servers": []string{}}, "bridge": false, "broadcastEnabled": false, "dhcp": false,
		"allowManaged": true, "allowGlobal": false, "allowDefault": false, "allowDNS": false,
	}, nil
}

func (s *Server) networks(r *http.Request) (any, error) {
	all, err := s.list(r.Context())
	ids := make([]vl2.NetworkID, len(all))
	for i := range all {
		ids[i] = all[i].ID
	}
	return ids, err
}

// list returns all networks. It fails until the member has caught up, because front ends delete networks that are missing from the list.
func (s *Server) list(ctx context.Context) ([]admin.Network, error) {
	if _, err := s.source.Describe(); err != nil {
		return nil, err
	}
	return s.source.Networks(ctx)
}

func (s *Server) find(ctx context.Context, r *http.Request) (*admin.Network, error) {
	id, err := networkID(r)
	if err != nil {
		return nil, err
	}
	if _, err := s.source.Describe(); err != nil {
		return nil, err
	}
	return s.source.ShowNetwork(ctx, id)
}

func (s *Server) network(r *http.Request) (any, error) {
	n, err := s.find(r.Context(), r)
	if err != nil {
		return nil, err
	}
	return networkRecord(n), nil
}

func (s *Server) allNetworks(r *http.Request) (any, error) {
	all, err := s.list(r.Context())
	if err != nil {
		return nil, err
	}
	return list(func(out *buffered) {
		out.WriteString(`{"data":[`)
		for i := range all {
			if i > 0 {
				out.WriteByte(',')
			}
			m := networkRecord(&all[i])
			m["meta"] = object{"totalMemberCount": all[i].Devices, "authorizedMemberCount": all[i].Authorized}
			out.value(m)
		}
		fmt.Fprintf(out, `],"meta":{"networkCount":%d}}`, len(all))
	}), nil
}

func (s *Server) memberRevisions(r *http.Request) (any, error) {
	n, err := s.find(r.Context(), r)
	if err != nil {
		return nil, err
	}
	return list(func(out *buffered) {
		out.WriteByte('{')
		separator := ""
		for a, changes := range s.source.Revisions(n.ID) {
			fmt.Fprintf(out, `%s"%s":`, separator, a)
			out.value(changes)
			separator = ","
		}
		out.WriteByte('}')
	}), nil
}

const lastAddress = vl1.Address(1<<40 - 1)

func (s *Server) allMembers(r *http.Request) (any, error) {
	n, err := s.find(r.Context(), r)
	if err != nil {
		return nil, err
	}
	return list(func(out *buffered) {
		out.WriteString(`{"data":[`)
		count, authorized := 0, 0
		for d := range s.source.Members(n.ID, 0, lastAddress) {
			if count > 0 {
				out.WriteByte(',')
			}
			if count++; d.Authorized {
				authorized++
			}
			out.value(deviceRecord(n.ID, d))
		}
		fmt.Fprintf(out, `],"meta":{"totalCount":%d,"authorizedCount":%d}}`, count, authorized)
	}), nil
}

func (s *Server) one(id vl2.NetworkID, a vl1.Address) *Device {
	for d := range s.source.Members(id, a, a) {
		return d
	}
	return nil
}

func (s *Server) member(r *http.Request) (any, error) {
	a, err := deviceAddress(r)
	if err != nil {
		return nil, err
	}
	n, err := s.find(r.Context(), r)
	if err != nil {
		return nil, err
	}
	d := s.one(n.ID, a)
	if d == nil {
		return nil, errNotFound
	}
	return deviceRecord(n.ID, d), nil
}

func (s *Server) peers(r *http.Request) (any, error) {
	all := s.source.Online(r.Context(), 0)
	return list(func(out *buffered) {
		out.WriteByte('[')
		for i := range all {
			if i > 0 {
				out.WriteByte(',')
			}
			out.value(all[i].record())
		}
		out.WriteByte(']')
	}), nil
}

func (s *Server) peer(r *http.Request) (any, error) {
	a, err := deviceAddress(r)
	if err != nil {
		return nil, err
	}
	for _, p := range s.source.Online(r.Context(), a) {
		return p.record(), nil
	}
	return object{}, nil
}

package challenge

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// Each request may cost a log entry. The burst publishes and removes the challenges of the largest certificate.
	requestRate, requestBurst = 1, 2 * maxNames
	maxDeviceConnections      = 8
	maxRequest                = 4 << 10
	requestWithin             = 20 * time.Second // lego and Caddy wait for 30
)

// deviceLimits are the limits of a device. In rare cases two devices share them.
type deviceLimits struct {
	requests    packetpath.Bucket
	connections atomic.Int32
}

// limitsOf returns the limits of a device. All senders that are not devices share one.
func (s *Service) limitsOf(d *network.Device) *deviceLimits {
	if d == nil {
		return &s.devices[0]
	}
	return &s.devices[1+uint64(d.Address)%uint64(len(s.devices)-1)]
}

// ServeDevices implements services.Web.
func (s *Service) ServeDevices(ctx context.Context, id vl2.NetworkID, l net.Listener) {
	server := &http.Server{
		Handler: s.deviceRoutes(id), BaseContext: func(net.Listener) context.Context { return ctx }, MaxHeaderBytes: maxRequest,
		ReadTimeout: 10 * time.Second, WriteTimeout: requestWithin + 10*time.Second, IdleTimeout: 5 * time.Second,
		ErrorLog: slog.NewLogLogger(s.o.Logger.Handler(), slog.LevelDebug),
	}
	limited := &limitedListener{Listener: l, refused: &s.Requests.Limited, limit: maxDeviceConnections, count: func(from netip.Addr) *atomic.Int32 {
		return &s.limitsOf(s.o.Names.DeviceAt(id, from)).connections
	}}
	if err := admin.Serve(ctx, "the interface for ACME clients", server, limited); err != nil && ctx.Err() == nil {
		s.o.Logger.Warn("devices cannot publish challenges", "network", id.String(), "error", err)
	}
}

// request is a request of a device in a zone that is served.
type request struct {
	zone   *zone
	device *network.Device
	body   message
}

// message has the fields of all requests and their answers. Clients look for their own value in the answer.
type message struct {
	Subdomain string `json:"subdomain,omitempty"` // acme-dns
	TXT       string `json:"txt,omitempty"`
	FQDN      string `json:"fqdn,omitempty"` // httpreq
	Value     string `json:"value,omitempty"`
	Domain    string `json:"domain,omitempty"` // httpreq in its mode RAW
	KeyAuth   string `json:"keyAuth,omitempty"`
}

type action func(context.Context, *request) (status int, answer any, err error)

func (s *Service) deviceRoutes(id vl2.NetworkID) http.Handler {
	routes := http.NewServeMux()
	routes.HandleFunc("GET /health", func(http.ResponseWriter, *http.Request) {}) // acme-dns clients test it
	routes.Handle("POST /register", s.handle(id, s.register))
	routes.Handle("POST /update", s.handle(id, s.present))
	routes.Handle("POST /present", s.handle(id, s.present))
	routes.Handle("POST /cleanup", s.handle(id, s.cleanUp))
	return routes
}

func (s *Service) handle(id vl2.NetworkID, act action) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		from, _ := netip.ParseAddrPort(r.RemoteAddr) // a TCP connection always has one
		if !s.limitsOf(s.o.Names.DeviceAt(id, from.Addr())).requests.Take(wait.Millis(), 1, requestRate, requestBurst) {
			s.Requests.Limited.Add(1)
			w.Header().Set("Retry-After", "1")
			writeJSON(w, http.StatusTooManyRequests, failure{"this device sends too many requests: try again in a moment"})
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), requestWithin)
		defer cancel()
		var status int
		var answer any
		q, err := s.read(ctx, id, from.Addr(), r)
		if err == nil {
			status, answer, err = act(ctx, q)
		}
		if err != nil {
			s.o.Logger.Info("challenge not accepted", "network", id.String(), "source", from.Addr().String(), "error", err)
			status, answer = s.failureOf(err)
		} else {
			s.Requests.Done.Add(1)
		}
		writeJSON(w, status, answer)
	}
}

type failure struct {
	Error string `json:"error"`
}

func (s *Service) failureOf(err error) (int, failure) {
	refusal, isRefusal := errors.AsType[*admin.Error](err)
	if !isRefusal || refusal.Status >= http.StatusInternalServerError {
		s.Requests.Failed.Add(1)
		return http.StatusServiceUnavailable, failure{"the cluster cannot store the challenge now: try again later"}
	}
	s.Requests.Refused.Add(1)
	return refusal.Status, failure{strings.TrimSuffix(refusal.Why+"; "+refusal.Hint, "; ")}
}

func writeJSON(w http.ResponseWriter, status int, answer any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(answer) // the client has gone
}

func forbidden(why, hint string) error {
	return &admin.Error{Status: http.StatusForbidden, Why: why, Hint: hint}
}

// read finds the sender of a request, and decodes it. A member that is cut off refuses, because it may not know of a block.
func (s *Service) read(ctx context.Context, id vl2.NetworkID, from netip.Addr, r *http.Request) (*request, error) {
	// Any web page can make a browser on the device send a POST, and would get a certificate for the device's name. Browsers mark it so.
	if _, isBrowser := r.Header["Origin"]; isBrowser {
		return nil, forbidden("web pages may not publish challenges", "use an ACME client")
	}
	if err := s.o.Cluster.Sync(ctx); err != nil {
		return nil, err
	}
	q := &request{zone: s.zoneOf(id), device: s.o.Names.DeviceAt(id, from)}
	switch {
	case q.zone == nil:
		return nil, forbidden("certificates are off in this network", "an operator runs rootctl network certificate on "+id.String())
	case q.zone.unfit != nil:
		return nil, forbidden(q.zone.unfit.Why, "an operator runs rootctl network certificate show "+id.String())
	case q.device == nil:
		return nil, forbidden(from.String()+" is not the own address of a device", "send from the address that the network has assigned")
	}
	err := json.NewDecoder(io.LimitReader(r.Body, maxRequest)).Decode(&q.body)
	if err != nil && !errors.Is(err, io.EOF) { // a registration needs no body
		return nil, &admin.Error{Status: http.StatusBadRequest, Why: "the request is not valid JSON: " + err.Error()}
	}
	return q, nil
}

// digest matches the value of a DNS-01 challenge. So devices cannot publish other texts in the operator's domain.
var digest = regexp.MustCompile(`^[A-Za-z0-9_-]{43}$`)

// challenge returns the name that a request is about, and the value.
func (m *message) challenge(domain string) (name, value string, err error) {
	value = cmp.Or(m.TXT, m.Value)
	if m.KeyAuth != "" {
		sum := sha256.Sum256([]byte(m.KeyAuth))
		value = base64.RawURLEncoding.EncodeToString(sum[:])
	}
	text := cmp.Or(m.Subdomain, m.FQDN, m.Domain)
	if text == "" || !digest.MatchString(value) {
		const why = `a request needs a name and the 43 characters of a challenge: "subdomain" and "txt", or "fqdn" and "value"`
		return "", "", &admin.Error{Status: http.StatusBadRequest, Why: why}
	}
	name, err = wholeName(strings.TrimPrefix(strings.ToLower(text), challengeLabel), domain)
	return strings.TrimPrefix(name, wildcard), value, err
}

func (s *Service) present(ctx context.Context, q *request) (int, any, error) {
	id, device := q.zone.Network, q.device.Address
	name, value, err := q.body.challenge(q.zone.Domain)
	if err != nil {
		return 0, nil, err
	}
	if !s.mayProve(q.zone, device, name) {
		toAllow := name
		if name == q.zone.Domain {
			toAllow = "'" + wildcard + name + "'"
		}
		return 0, nil, forbidden(fmt.Sprintf("%s is not a name of this device, which is %s", name, s.o.Names.Name(id, device)),
			fmt.Sprintf("an operator allows it with rootctl network certificate allow %s %s %s", id, device, toAllow))
	}
	if err := s.publish(ctx, id, device, name, value); err != nil {
		return 0, nil, err
	}
	s.o.Logger.Info("challenge published", "network", id.String(), "peer", device.String(), "name", name)
	return http.StatusOK, q.body, nil
}

// cleanUp needs no right to the name, because a device can remove only its own values.
func (s *Service) cleanUp(ctx context.Context, q *request) (int, any, error) {
	name, value, err := q.body.challenge(q.zone.Domain)
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, q.body, s.withdraw(ctx, q.zone.Network, q.device.Address, name, value)
}

// register returns an account of acme-dns for the name of the device. It stores nothing: the user and the password are never checked.
func (s *Service) register(_ context.Context, q *request) (int, any, error) {
	name := s.o.Names.Name(q.zone.Network, q.device.Address)
	return http.StatusCreated, map[string]any{
		"username": unusedSecret, "password": unusedSecret, "subdomain": name, "fulldomain": challengeLabel + name, "allowfrom": []string{},
	}, nil
}

// unusedSecret is for clients that insist on a user and a password.
const unusedSecret = "unused"

package controllerapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/internal/limits"
	"github.com/rootd/rootd/transport/internal/rulejson"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// changeFunc makes a change, and returns the body of the answer.
type changeFunc func(ctx context.Context, r *http.Request, body map[string]any) (any, error)

// change answers a request that changes something.
func (s *Server) change(w http.ResponseWriter, r *http.Request, answer changeFunc) admin.Reply {
	ctx, cancel := context.WithTimeout(r.Context(), changeWithin)
	defer cancel()
	select {
	case s.changes <- struct{}{}:
		defer func() { <-s.changes }()
	case <-ctx.Done():
		return s.reply(r, nil, fmt.Errorf("too many changes at once: %w", ctx.Err()))
	}
	once := admin.NewOnce(s.source, r, "front end", r.URL.Path) // the query may have the token
	body, err := readBody(w, r)
	if err != nil {
		return s.reply(r, nil, err)
	}
	reply, err := once.Run(ctx, "change", func(ctx context.Context) admin.Reply {
		v, err := answer(ctx, r, body)
		if attempt := admin.AttemptOf(ctx); err != nil && (attempt.Made || attempt.Repeated) {
			err = attempt.Failure("change", err)
		}
		return s.reply(r, v, err)
	})
	if err != nil {
		return s.reply(r, nil, err)
	}
	return reply
}

// readBody reads the body of a request, if it has one.
func readBody(w http.ResponseWriter, r *http.Request) (map[string]any, error) {
	if r.Method == http.MethodDelete {
		return nil, nil
	}
	shape := networkLimits
	if r.PathValue("address") != "" {
		shape = deviceLimits
	}
	b, err := shape.Read(http.MaxBytesReader(w, r.Body, maxBody))
	if field, large := errors.AsType[*limits.Error](err); large {
		return nil, refuseExcess([]string{field.Error()})
	}
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		why := fmt.Sprintf("request body too large: at most %d bytes", maxBody)
		return nil, &failure{status: http.StatusRequestEntityTooLarge, why: why}
	}
	if err != nil {
		return nil, &failure{status: http.StatusBadRequest, why: err.Error()}
	}
	body, err := parseBody(b)
	if err != nil && !strings.HasPrefix(r.URL.Path, "/network/") {
		return nil, &failure{status: http.StatusInternalServerError, why: err.Error()} // the status that ZeroTier's controller returns
	}
	return body, nil
}

// parseBody reads an object. Another valid JSON value counts as an empty one.
func parseBody(b []byte) (map[string]any, error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return nil, fmt.Errorf("the body is not JSON: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("the body is not JSON: something follows the first value")
	}
	m, _ := v.(map[string]any)
	return m, nil
}

// setNetwork changes a network, or creates it.
func (s *Server) setNetwork(ctx context.Context, r *http.Request, body map[string]any) (any, error) {
	if n, created := admin.Expected[*admin.Network](ctx); created {
		return networkRecord(n), nil
	}
	c, err := s.source.Describe()
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(refuseExcess(NetworkExcess(body)), refuseUnreadable(rulejson.CheckNetwork(body))); err != nil {
		return nil, err
	}
	text := cmp.Or(r.PathValue("id"), c.Identity.Address.String()+"______")
	for {
		id, err := s.resolveID(ctx, text)
		if err != nil {
			return nil, err
		}
		admin.Expect(ctx, nil) // an earlier round may have expected to create it
		was := s.current(ctx, id)
		change, write := networkPatch(body, was), s.source.ChangeNetwork
		if err := refuseUnreadable(checkRuleTypes(change)); err != nil {
			return nil, err
		}
		if change.ID = id; was == nil {
			write = s.source.CreateNetwork
		}
		if err := admin.CheckRequest(ctx, s.source, change); err != nil {
			return nil, err
		}
		n, err := write(ctx, change)
		if err == nil {
			return networkRecord(n), nil
		}
		// After a refusal, the view has the state that caused it. Another request may have created, deleted or changed the network.
		is, refused := s.current(ctx, id), asFailure(err).status < http.StatusInternalServerError
		outdated := (was == nil) != (is == nil) || change.Revision != 0 && change.Revision != is.Revision
		if !refused || !outdated {
			return nil, err
		}
	}
}

func refuseUnreadable(err error) error {
	if err == nil {
		return nil
	}
	return &failure{status: http.StatusBadRequest, why: "nothing was changed: " + err.Error()}
}

// current returns a network as this member has it, or nil.
func (s *Server) current(ctx context.Context, id vl2.NetworkID) *admin.Network {
	n, _ := s.source.ShowNetwork(ctx, id) // it fails only if there is none
	return n
}

// resolveID reads the ID of a network. If it ends in six underscores, resolveID chooses a free one.
func (s *Server) resolveID(ctx context.Context, text string) (vl2.NetworkID, error) {
	digits, choose := strings.CutSuffix(text, "______")
	if !choose {
		id, err := vl2.ParseNetworkID(text)
		if err != nil {
			return 0, errNotFound
		}
		return id, nil
	}
	controller, err := vl1.ParseAddress(digits)
	if err != nil {
		return 0, errNotFound
	}
	for {
		if id := vl2.MakeNetworkID(controller, 1+rand.Uint32N(1<<24-1)); s.current(ctx, id) == nil {
			return id, nil
		}
	}
}

// networkPatch is [ReadNetwork] for a request. It sets only what the body names, so that requests for different fields do not undo each
// other. was may be old, or nil.
func networkPatch(body map[string]any, was *admin.Network) *admin.Change {
	c := ReadNetwork(body, was)
	c.Set = slices.DeleteFunc(c.Set, func(name string) bool { return name == "assign" || name == "trace" || name == "extra" })
	for key, fields := range map[string][]any{
		"v4AssignMode": {&c.Assign.IPv4}, "v6AssignMode": {&c.Assign.IPv6, &c.Assign.RFC4193, &c.Assign.SixPlane},
		"remoteTraceTarget": {&c.TraceTarget}, "remoteTraceLevel": {&c.TraceLevel}, "mtu": {&c.MTU}, "multicastLimit": {&c.MulticastLimit},
	} {
		if _, named := body[key]; named {
			c.Mark(fields...)
		}
	}
	if c.ExtraPatch = networkExtras(body).patch(); c.ExtraPatch != nil {
		c.Mark(&c.ExtraPatch)
	}
	// Tags and capabilities keep their names, and the source text stays while the rules are the same. That holds for this revision only.
	if was != nil && (body["rules"] != nil || body["tags"] != nil || body["capabilities"] != nil) {
		c.Revision = was.Revision
	}
	slices.Sort(c.Set)
	return c
}

func (s *Server) deleteNetwork(ctx context.Context, r *http.Request, _ map[string]any) (any, error) {
	if n, deleted := admin.Expected[*admin.Network](ctx); deleted {
		return networkRecord(n), nil
	}
	id, err := networkID(r)
	if err != nil {
		return nil, err
	}
	n, err := s.source.DeleteNetwork(ctx, id)
	if err != nil {
		return nil, err
	}
	return networkRecord(n), nil
}

// memberID returns the device that a request names.
func memberID(r *http.Request) (vl2.NetworkID, vl1.Address, error) {
	id, err := networkID(r)
	if err != nil {
		return 0, 0, err
	}
	a, err := deviceAddress(r)
	return id, a, err
}

func (s *Server) setMember(ctx context.Context, r *http.Request, body map[string]any) (any, error) {
	id, a, err := memberID(r)
	if err = cmp.Or(err, refuseExcess(DeviceExcess(body)), refuseUnreadable(rulejson.CheckDevice(body))); err != nil {
		return nil, err
	}
	change, extra := readDevice(body)
	if change.Address, change.ExtraPatch = a, extra.patch(); change.ExtraPatch != nil {
		change.Mark(&change.ExtraPatch)
	}
	changes := &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{*change}}
	if err := admin.CheckRequest(ctx, s.source, changes); err != nil {
		return nil, err
	}
	changed, err := s.source.ChangeDevices(ctx, changes)
	if err != nil {
		return nil, err
	}
	d := cmp.Or(s.one(id, a), blankDevice(a)) // zero-ui deletes and changes a device at the same time, and crashes if either fails
	if len(changed) == 1 {
		d.Device = changed[0] // without the effects of later changes
	}
	return deviceRecord(id, d), nil
}

func blankDevice(a vl1.Address) *Device {
	settings := admin.DeviceSettings{Addresses: []netip.Addr{}, Capabilities: []uint32{}}
	return &Device{Address: a, DeviceSettings: settings}
}

func (s *Server) deleteMember(ctx context.Context, r *http.Request, _ map[string]any) (any, error) {
	id, a, err := memberID(r)
	if err != nil {
		return nil, err
	}
	was := cmp.Or(s.one(id, a), blankDevice(a))
	_, err = s.source.ChangeDevices(ctx, &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{{Address: a, Forget: true}}})
	if errors.Is(err, admin.ErrRefused) { // the log refuses only to forget a device that it does not have
		return nil, errNotFound
	}
	if err != nil {
		return nil, err
	}
	return deviceRecord(id, was), nil
}

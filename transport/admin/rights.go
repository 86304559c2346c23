package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
)

// Rights are what a person or a script may do.
type Rights struct {
	Role     string          `json:"role"`               // see [ConsoleLook]
	Networks []vl2.NetworkID `json:"networks,omitempty"` // it sees nothing but these; none: all, and the cluster
}

// Roles returns all roles. Each includes the one before.
func Roles() []string { return []string{ConsoleLook, ConsoleNetworks, ConsoleEverything} }

// Check returns why rights cannot be given, or nil.
func (r *Rights) Check() error {
	switch {
	case !slices.Contains(Roles(), r.Role):
		return Refuse("", fmt.Sprintf("there is no role %q", r.Role), "choose one of "+strings.Join(Roles(), ", "))
	case r.Role == ConsoleEverything && len(r.Networks) > 0:
		return Refuse("", "the role everything cannot be limited to networks", "choose the role networks")
	}
	return nil
}

// Covers reports whether the rights extend to a network.
func (r *Rights) Covers(id vl2.NetworkID) bool {
	return len(r.Networks) == 0 || slices.Contains(r.Networks, id)
}

type rightsKey struct{}

// ServeAs answers a request of a script whose token has been checked.
func (s *Server) ServeAs(w http.ResponseWriter, r *http.Request, name string, rights *Rights) {
	if !allowsReadOnly(r) && (rights.Role == ConsoleLook || r.Method == http.MethodGet && rights.Role != ConsoleEverything) {
		s.fail(w, rights.forbidden(r))
		return
	}
	ctx := WithCaller(r.Context(), Caller{Name: name, ReadOnly: rights.Role == ConsoleLook})
	s.mux.ServeHTTP(w, r.WithContext(context.WithValue(ctx, rightsKey{}, rights)))
}

func (r *Rights) forbidden(req *http.Request) *Error {
	why := "the token has the role " + r.Role
	if len(r.Networks) > 0 {
		why += fmt.Sprintf(", for the networks %v", r.Networks)
	}
	return &Error{Status: http.StatusForbidden, What: req.Method + " " + req.URL.Path, Why: why, Hint: "rootctl api-token create makes one with other rights"}
}

// authorize returns why the rights of a request do not allow q, or nil. What is not known to concern one network needs all rights.
func authorize(req *http.Request, q any) *Error {
	r, _ := req.Context().Value(rightsKey{}).(*Rights)
	if r == nil || r.Role == ConsoleEverything || req.Method == http.MethodGet && len(r.Networks) == 0 {
		return nil
	}
	if id, ok := networkOf(q); ok && r.Covers(id) {
		return nil
	}
	return r.forbidden(req)
}

// networkOf returns the only network that a request concerns. It is 0 for a new one.
func networkOf(q any) (_ vl2.NetworkID, ok bool) {
	switch q := q.(type) {
	case *vl2.NetworkID:
		return *q, true
	case *deviceFilter:
		return q.ID, true
	case *DeviceQuery:
		return q.Network, true
	case *DeviceChanges:
		return q.Network, true
	case *DeviceImport:
		return q.Network, true
	case *InvitationRequest:
		return q.Network, true
	case *InvitationName:
		return q.Network, true
	case *SignInPolicy:
		return q.Network, true
	case *Change: // a forward exposes what only members can reach
		return q.ID, !slices.ContainsFunc(q.Services, func(s NetworkService) bool { return len(s.Forwards) > 0 })
	}
	return 0, false
}

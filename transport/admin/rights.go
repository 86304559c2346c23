package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/vl2"
)

// Rights are what a person or a script may do. The admin API, the console and the API for front ends put them into the context of a
// request. Their methods decide, and nil allows everything.
type Rights struct {
	Role     string          `json:"role"`               // see [ConsoleLook]
	Networks []vl2.NetworkID `json:"networks,omitempty"` // it sees nothing but these; none: all, and the cluster
}

// Roles returns all roles. Each includes the one before.
func Roles() []string { return []string{ConsoleLook, ConsoleNetworks, ConsoleEverything} }

// RoleName returns the name under which rootctl and the console show a role. In the API, a viewer has the role [ConsoleLook].
func RoleName(role string) string {
	if role == ConsoleLook {
		return "viewer"
	}
	return role
}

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

// Includes reports whether the rights have a role, or a higher one.
func (r *Rights) Includes(role string) bool {
	return r == nil || slices.Index(Roles(), r.Role) >= slices.Index(Roles(), role)
}

// Limited reports whether the rights are only for some networks.
func (r *Rights) Limited() bool { return r != nil && len(r.Networks) > 0 }

// Covers reports whether the rights extend to a network.
func (r *Rights) Covers(id vl2.NetworkID) bool {
	return !r.Limited() || slices.Contains(r.Networks, id)
}

// PermitRole returns an error with status 403 unless the rights include a role. action is what needs it, such as "a forward".
func (r *Rights) PermitRole(role, action string) error {
	if r.Includes(role) {
		return nil
	}
	why := fmt.Sprintf("%s needs the role %s, and the token or login has the role %s", action, role, RoleName(r.Role))
	return &Error{Status: http.StatusForbidden, Why: why, Hint: rightsHint}
}

// PermitNetwork returns an error with status 403 unless the rights extend to a network. 0 stands for a new one, or for the cluster. The
// error is the same whether the network exists or not.
func (r *Rights) PermitNetwork(id vl2.NetworkID) error {
	if r.Covers(id) {
		return nil
	}
	why := fmt.Sprintf("the token or login has the role %s only for some networks: %v", RoleName(r.Role), r.Networks)
	return &Error{Status: http.StatusForbidden, Why: why, Hint: rightsHint}
}

// PermitTargets returns an error with status 403 if new settings make members connect to a place that the old ones do not have, unless the
// rights allow everything. Members reach more than devices do, such as their own local programs.
func (r *Rights) PermitTargets(old, next *NetworkSettings) error {
	allowed := old.targets()
	for _, t := range next.targets() {
		if !slices.Contains(allowed, t) {
			return r.PermitRole(ConsoleEverything, "a new forward or resolver, to which servers would connect,")
		}
	}
	return nil
}

// target is a place to which members connect for a network.
type target struct {
	ServiceForward
	proxy    bool
	resolver netip.AddrPort
	isSystem bool // the resolvers of the servers
}

func (n *NetworkSettings) targets() (all []target) {
	if n.SystemResolvers {
		all = append(all, target{isSystem: true})
	}
	for _, address := range n.Resolvers {
		all = append(all, target{resolver: address})
	}
	for _, r := range n.SuffixResolvers {
		all = append(all, target{resolver: r.Address})
	}
	for i := range n.Services {
		for _, f := range n.Services[i].Forwards {
			all = append(all, target{ServiceForward: f, proxy: n.Services[i].Proxy})
		}
	}
	return all
}

// PermitChange is [Rights.PermitTargets] for the caller in a context, and a change that has not reached its source. That may decide again,
// for a newer state.
func PermitChange(ctx context.Context, source Networks, c *Change) error {
	rights := RightsOf(ctx)
	if rights.PermitTargets(&NetworkSettings{}, &c.NetworkSettings) == nil {
		return nil
	}
	old, err := source.ShowNetwork(ctx, c.ID)
	if err != nil {
		old = &Network{} // it is new
	}
	return rights.PermitTargets(&old.NetworkSettings, &c.NetworkSettings)
}

const rightsHint = "an operator gives other rights with rootctl api-token create, rootctl sign-in console or rootctl console --role"

type rightsKey struct{}

// WithRights returns a context for the requests of a caller who may not do everything.
func WithRights(ctx context.Context, r *Rights) context.Context {
	return context.WithValue(ctx, rightsKey{}, r)
}

// RightsOf returns the rights of a request. They are nil for an operator.
func RightsOf(ctx context.Context) *Rights {
	r, _ := ctx.Value(rightsKey{}).(*Rights)
	return r
}

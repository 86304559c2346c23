package portal

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// signInSettings is the document about sign-in.
type signInSettings struct {
	Provider *admin.Provider   `json:"provider,omitempty"` // without its secret
	Secret   []byte            `json:"secret,omitempty"`   // sealed
	Networks []policy          `json:"networks,omitempty"`
	Roles    []admin.GroupRole `json:"roles,omitempty"`
	Barred   []string          `json:"barred,omitempty"` // people
}

const secretLabel = "client secret"

type policy struct {
	Of networkRef `json:"of"`
	admin.SignInPolicy
}

const defaultSignInSeconds = 30 * 24 * 3600

// policyOf returns who may sign in to a network, or nil if nobody may.
func (c *signInSettings) policyOf(s *fsm.State, id vl2.NetworkID) *policy {
	i := slices.IndexFunc(c.Networks, func(p policy) bool { return p.Network == id })
	if i < 0 || c.Provider == nil || !c.Networks[i].Of.existsIn(s) {
		return nil
	}
	return &c.Networks[i]
}

func (p *policy) allows(who *person) bool {
	domain := who.Email[strings.LastIndex(who.Email, "@")+1:]
	return p.Anybody || slices.ContainsFunc(p.Groups, who.isIn) || who.Email != "" && (slices.Contains(p.Emails, who.Email) || slices.Contains(p.Domains, domain))
}

// tagsOf returns the tags of a person's devices, and the IDs of all tags that depend on groups.
func (p *policy) tagsOf(who *person) (tags []admin.DeviceTag, all []uint32) {
	for _, t := range p.Tags {
		if all = append(all, t.ID); who.isIn(t.Group) && !slices.ContainsFunc(tags, func(set admin.DeviceTag) bool { return set.ID == t.ID }) {
			tags = append(tags, t.DeviceTag)
		}
	}
	return tags, all
}

// mentions reports whether a group makes any difference.
func (c *signInSettings) mentions(group string) bool {
	return slices.ContainsFunc(c.Roles, func(r admin.GroupRole) bool { return r.Group == group }) || slices.ContainsFunc(c.Networks, func(p policy) bool {
		return slices.Contains(p.Groups, group) || slices.ContainsFunc(p.Tags, func(t admin.GroupTag) bool { return t.Group == group })
	})
}

// SignInStatus implements [admin.SignIn].
func (p *Portal) SignInStatus(context.Context) (*admin.SignInStatus, error) {
	s := p.state()
	c := p.signIn.In(s)
	status := &admin.SignInStatus{Provider: c.Provider, Networks: []admin.SignInPolicy{}, Roles: append([]admin.GroupRole{}, c.Roles...)}
	if url := p.pages.In(s).URL; url != "" {
		status.Callback = url + callbackPath
	}
	for i := range c.Networks {
		if c.Networks[i].Of.existsIn(s) {
			status.Networks = append(status.Networks, c.Networks[i].SignInPolicy)
		}
	}
	return status, nil
}

func (p *Portal) editSignIn(ctx context.Context, what string, edit func(*fsm.State, *signInSettings) error) (*admin.SignInStatus, error) {
	if err := p.signIn.Edit(ctx, what, func(s *fsm.State, c *signInSettings) ([]fsm.Command, error) { return nil, edit(s, c) }); err != nil {
		return nil, err
	}
	return p.SignInStatus(ctx)
}

// SetProvider implements [admin.SignIn].
func (p *Portal) SetProvider(ctx context.Context, next *admin.Provider) (*admin.SignInStatus, error) {
	if err := onlyLocal(ctx); err != nil {
		return nil, err
	}
	if next.Issuer != "" {
		if err := p.checkProvider(ctx, next); err != nil {
			return nil, err
		}
	}
	return p.editSignIn(ctx, "set provider", func(_ *fsm.State, c *signInSettings) error {
		if c.Provider, c.Secret = nil, nil; next.Issuer != "" {
			c.Provider, c.Secret = new(*next), p.key.Seal(secretLabel, []byte(next.ClientSecret))
			c.Provider.ClientSecret = ""
		}
		return nil
	})
}

func (p *Portal) checkProvider(ctx context.Context, next *admin.Provider) error {
	ip, _ := netip.ParseAddr(hostOf(next.Issuer))
	switch {
	case p.pages.Now().URL == "":
		return admin.Refuse("", "sign-in needs a name to which the provider sends people back", "rootctl pages set NAME")
	case !strings.HasPrefix(next.Issuer, "https://") && !ip.IsLoopback():
		return admin.Refuse("", "the issuer must begin with https://", "")
	case next.ClientID == "":
		return admin.Refuse("", "the client ID is missing", "register "+p.pages.Now().URL+callbackPath+" at the provider, which then shows it")
	}
	if _, err := discover(ctx, next.Issuer); err != nil {
		return admin.Refuse("", fmt.Sprintf("%s is no provider of OpenID Connect: %.300v", next.Issuer, err),
			"the issuer is the address before /.well-known/openid-configuration, exactly as that document has it")
	}
	return nil
}

var errNoProvider = admin.Refuse("", "there is no provider", "see rootctl sign-in provider --help")

// SetSignInPolicy implements [admin.SignIn].
func (p *Portal) SetSignInPolicy(ctx context.Context, next *admin.SignInPolicy) (*admin.SignInStatus, error) {
	if err := cleanPolicy(next); err != nil {
		return nil, refusal(err)
	}
	return p.editSignIn(ctx, "set sign-in", func(s *fsm.State, c *signInSettings) error {
		ref, n, err := refTo(s, next.Network)
		c.Networks = slices.DeleteFunc(c.Networks, func(old policy) bool { return old.Of == ref || !old.Of.existsIn(s) })
		switch {
		case err != nil || !next.Anybody && len(next.Emails)+len(next.Domains)+len(next.Groups) == 0:
			return err
		case c.Provider == nil:
			return errNoProvider
		case n.Public:
			return admin.Refuse("", network.ErrPublic.Error(), fmt.Sprintf("make it private first: rootctl network set %s --public=false", n.ID))
		}
		c.Networks = append(c.Networks, policy{ref, *next})
		return nil
	})
}

// cleanPolicy brings a policy into the form in which it is compared.
func cleanPolicy(p *admin.SignInPolicy) error {
	for i, email := range p.Emails {
		if p.Emails[i] = strings.ToLower(strings.TrimSpace(email)); strings.Index(p.Emails[i], "@") < 1 {
			return fmt.Errorf("%q is not an e-mail address", email)
		}
	}
	for i, domain := range p.Domains {
		if p.Domains[i] = strings.ToLower(strings.TrimLeft(strings.TrimSpace(domain), "*@")); p.Domains[i] == "" || strings.ContainsAny(p.Domains[i], "@*/ ") {
			return fmt.Errorf("%q is not a domain", domain)
		}
	}
	if slices.Contains(p.Groups, "") || slices.ContainsFunc(p.Tags, func(t admin.GroupTag) bool { return t.Group == "" }) {
		return errors.New("the name of a group is empty")
	}
	if p.ForSeconds == 0 {
		p.ForSeconds = defaultSignInSeconds
	}
	return nil
}

// SetGroupRole implements [admin.SignIn].
func (p *Portal) SetGroupRole(ctx context.Context, next *admin.GroupRole) (*admin.SignInStatus, error) {
	if err := onlyLocal(ctx); err != nil {
		return nil, err
	}
	return p.editSignIn(ctx, "set role", func(_ *fsm.State, c *signInSettings) error {
		c.Roles = slices.DeleteFunc(c.Roles, func(old admin.GroupRole) bool { return old.Group == next.Group })
		switch {
		case next.Role == "":
			return nil
		case c.Provider == nil:
			return errNoProvider
		case next.Group == "":
			return admin.Refuse("", "the name of the group is empty", "")
		}
		c.Roles = append(c.Roles, *next)
		return next.Check()
	})
}

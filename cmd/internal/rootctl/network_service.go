package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rootd/rootd/transport/admin"
)

func newNetworkService(e *env) *cobra.Command {
	return group("service", "Offer DNS and forwarded ports to the devices of a network",
		"A service has an address in the network. Every server of the cluster answers there, so devices reach it as long as one server runs.",
		newServiceAdd(e), newServiceList(e), newServiceSet(e), newServiceRemove(e), newServiceInstall(e))
}

type serviceOptions struct {
	to, addresses, resolvers, tags []string
	dns, proxy, sharedDomain       bool
}

func (o *serviceOptions) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringArrayVar(&o.to, "to", nil, "[PORT=]ADDRESS:PORT[/tcp|/udp][@SERVER]: where servers reach the service; can be repeated")
	f.BoolVar(&o.dns, "dns", false, "answer DNS queries about the network")
	f.StringArrayVar(&o.resolvers, "resolver", nil,
		"[SUFFIX=]ADDRESS: DNS server for all other names or for a suffix, \"system\" or \"off\"; can be repeated")
	f.BoolVar(&o.sharedDomain, "shared-domain", false, "ask the resolver for the names in the network's domain that the network does not have")
	f.StringArrayVar(&o.addresses, "address", nil, "address of the service in the network (default: a free one); can be repeated")
	f.StringArrayVar(&o.tags, "tag", nil, "NAME=VALUE: a tag of the rules, for all services of the network; can be repeated")
	f.BoolVar(&o.proxy, "proxy-protocol", false, "begin connections with a PROXY protocol header, which holds the address of the device")
}

const serviceResolvers = "A resolver or a target can be a device of the network, or a machine behind a gateway. A policy must allow " +
	"that, as in \"dns reaches pi on dns\". If the network's domain has public names too, add --shared-domain.\n\n"

const serviceTo = "--to names where servers reach the service, by address and port. Without /tcp or /udp both are forwarded. 80=10.0.0.5:8080 forwards port 80 to another port. " +
	"10.1.0.5:443@fra1 applies only to server fra1, so each server can use the nearest copy of the service."

func newServiceAdd(e *env) *cobra.Command {
	var o serviceOptions
	c := &cobra.Command{
		Use:   "add NETWORK NAME",
		Short: "Add a service",
		Long: "add offers a service at a free address of the network. A service with the name dns, or with --dns, is the DNS server of the network: it resolves the names of all devices. " +
			"Android sends all its queries to it, so it passes other names on to the server's own resolvers (--resolver system). " +
			"--resolver can name another DNS server, and --resolver off refuses other names.\n\n" +
			serviceResolvers + serviceTo,
		Example: "  rootctl network service add home dns\n" +
			"  rootctl network service add home dns --resolver 9.9.9.9\n" +
			"  rootctl network service add home web --to 10.0.0.5:443 --to 80=10.0.0.5:8080/tcp\n" +
			"  rootctl network service add home files --to 10.0.0.5:445 --to 10.1.0.5:445@fra1",
		ValidArgsFunction: e.completeNetworks(),
		RunE:              func(cmd *cobra.Command, args []string) error { return serviceAdd(cmd, e, args[0], args[1], &o) },
	}
	o.flags(c)
	return c
}

func serviceAdd(cmd *cobra.Command, e *env, network, name string, o *serviceOptions) error {
	name, given := strings.ToLower(name), cmd.Flags().Changed
	o.dns = o.dns || name == "dns" && len(o.to) == 0 && !given("dns")
	if !o.dns && strings.Join(o.to, "") == "" {
		return &userError{usage: true, what: "--to is missing", hint: "name where servers reach " + name + ", such as --to 10.0.0.5:443; or add --dns for the DNS server of the network"}
	}
	there := false
	before, after, err := e.changeServices(cmd.Context(), network, func(n *admin.Network, c *admin.Change) error {
		s := admin.NetworkService{Name: name, DNS: o.dns}
		if err := o.apply(given, n, &s, c); err != nil {
			return err
		}
		was, ok := n.Service(name)
		if !ok {
			c.Services = append(slices.Clone(n.Services), s)
			c.Mark(&c.Services)
			return nil
		}
		same := was.DNS == s.DNS && was.Proxy == s.Proxy && sameElements(was.Forwards, s.Forwards) && (!given("address") || sameElements(was.Addresses, s.Addresses)) &&
			(!given("resolver") || sameElements(n.ResolverTexts(), c.ResolverTexts())) &&
			(!given("shared-domain") || n.SharedDomain == c.SharedDomain) && (!given("tag") || sameElements(n.ServiceTags, c.ServiceTags))
		if !same {
			return &userError{
				what: fmt.Sprintf("network %s has a service %s with other settings: %s", nameOf(n), name, n.ServiceText(was)),
				hint: fmt.Sprintf("to change them: rootctl network service set %s %s%s", nameOf(n), name, flagsOf(cmd)),
			}
		}
		there, c.Set = true, nil
		return nil
	})
	if err != nil {
		return o.explain(cmd.Context(), e, before, err)
	}
	s, ok := after.Service(name)
	if !ok {
		return &userError{what: fmt.Sprintf("service %s was removed meanwhile", name)}
	}
	return e.print(s, nil, func() {
		if there {
			e.printf("service %s already exists, at %s\n", name, joined(s.Addresses, " "))
			return
		}
		e.printf("service %s answers at %s\n", name, joined(s.Addresses, " "))
		e.serviceNext(after, s)
	})
}

// flagsOf formats the given flags of a command as on a command line.
func flagsOf(c *cobra.Command) string {
	var b strings.Builder
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Changed {
			return
		}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			for _, v := range list.GetSlice() {
				fmt.Fprintf(&b, " --%s %s", f.Name, v)
			}
		} else {
			fmt.Fprintf(&b, " --%s=%s", f.Name, f.Value)
		}
	})
	return b.String()
}

// serviceNext describes how devices use a service.
func (e *env) serviceNext(n *admin.Network, s *admin.NetworkService) {
	at := s.Addresses[0]
	if !s.DNS {
		name := at.String()
		for i := range n.Services {
			if n.Services[i].DNS {
				name = s.Name + "." + n.DNS.Domain
			}
		}
		e.note("next: on a device of the network, connect to %s", name)
		return
	}
	if !slices.Contains(n.DNS.Servers, at) {
		e.note("devices still use other DNS servers: %s; to change that: rootctl network set %s --dns %s --dns %s", joined(n.DNS.Servers, " "), nameOf(n), cmp.Or(n.DNS.Domain, "DOMAIN"), at)
		return
	}
	e.note("next: on a device of the network, nslookup %s.%s %s", s.Name, n.DNS.Domain, at)
	e.note("macOS and Windows use it for names in %s after  zerotier-cli set %s allowDNS=1", n.DNS.Domain, n.ID)
	e.note("Linux does after the script that this prints:  rootctl network service install %s", nameOf(n))
}

// apply reads the flags that were given into a service, and into the change of its network.
func (o *serviceOptions) apply(given func(string) bool, n *admin.Network, s *admin.NetworkService, c *admin.Change) error {
	if given("tag") {
		if err := o.applyTags(n, c); err != nil {
			return err
		}
	}
	if given("dns") {
		s.DNS = o.dns
	}
	if given("proxy-protocol") {
		s.Proxy = o.proxy
	}
	if given("to") {
		forwards, err := admin.ReadAll(o.to, admin.ParseForward)
		if err != nil {
			return &userError{err: fmt.Errorf("--to %w", err), usage: true}
		}
		s.Forwards = slices.Concat(forwards...)
	}
	var err error
	if given("address") {
		if s.Addresses, err = admin.ReadAll(o.addresses, admin.ParseIP); err != nil {
			return &userError{what: "--address", err: err, usage: true}
		}
	}
	return o.applyResolvers(given, n, s, c)
}

func (o *serviceOptions) applyResolvers(given func(string) bool, n *admin.Network, s *admin.NetworkService, c *admin.Change) error {
	for _, flag := range []string{"resolver", "shared-domain"} {
		if given(flag) && !s.DNS {
			return usageError("--%s is for the DNS server of a network, but %s is not a DNS service", flag, s.Name)
		}
	}
	resolvers, isShared := n.ResolverTexts(), n.SharedDomain
	if given("resolver") {
		words := o.resolvers
		if len(words) == 1 && (words[0] == "off" || words[0] == "none") {
			words = nil
		}
		if err := c.SetResolvers(n, words); err != nil {
			return &userError{what: "--resolver", err: err, usage: true}
		}
		resolvers = c.ResolverTexts()
	}
	if given("shared-domain") {
		c.Mark(&c.SharedDomain)
		c.SharedDomain, isShared = o.sharedDomain, o.sharedDomain
	}
	if isShared && len(resolvers) == 0 && (given("resolver") || given("shared-domain")) {
		return &userError{
			what: "a shared domain needs a resolver for its other names", usage: true,
			hint: "add one, such as --resolver 9.9.9.9; or end the sharing with --shared-domain=false",
		}
	}
	return nil
}

// applyTags keeps the tags that are not named, because another service may need them.
func (o *serviceOptions) applyTags(n *admin.Network, c *admin.Change) error {
	c.Mark(&c.ServiceTags)
	words, kept := slices.DeleteFunc(slices.Clone(o.tags), func(text string) bool { return text == "none" }), n.ServiceTags
	if len(words) < len(o.tags) {
		kept = nil
	}
	named, err := n.FindTags(admin.SplitTags(words...))
	if err != nil {
		return &userError{what: "--tag", err: err, hint: "rootctl network policy show " + nameOf(n) + " lists the tags", usage: true}
	}
	c.ServiceTags = append(slices.DeleteFunc(slices.Clone(kept), func(t admin.DeviceTag) bool {
		return slices.ContainsFunc(named, func(o admin.DeviceTag) bool { return o.ID == t.ID })
	}), named...)
	return nil
}

// explain adds a hint when the address of a service is refused.
func (o *serviceOptions) explain(ctx context.Context, e *env, n *admin.Network, err error) error {
	if n == nil || !errors.Is(err, admin.ErrRefused) {
		return err
	}
	addresses, _ := admin.ReadAll(o.addresses, admin.ParseIP)
	all, _ := e.rootd().Networks(ctx)
	for _, ip := range addresses {
		covers := func(r admin.NetworkRoute) bool { return r.Target.Contains(ip) }
		if slices.ContainsFunc(n.Routes, covers) {
			continue
		}
		for i := range all {
			if slices.ContainsFunc(all[i].Routes, covers) {
				return &userError{
					what: fmt.Sprintf("--address %s is an address of network %s, not of %s", ip, nameOf(&all[i]), nameOf(n)),
					hint: "choose one in " + subnets(n) + ", or leave out --address",
				}
			}
		}
	}
	return err
}

// changeServices applies change to a network. After a concurrent update, it calls change again with the new state.
func (e *env) changeServices(ctx context.Context, network string, change func(*admin.Network, *admin.Change) error) (before, after *admin.Network, err error) {
	for {
		n, err := e.findNetwork(ctx, network)
		if err != nil {
			return nil, nil, err
		}
		c := &admin.Change{ID: n.ID, Revision: n.Revision}
		if err := change(n, c); err != nil || len(c.Set) == 0 {
			return n, n, err
		}
		after, err := e.sendNetworkChange(ctx, c)
		if errors.Is(err, admin.ErrRefused) {
			if now, again := e.findNetwork(ctx, n.ID.String()); again == nil && now.Revision != n.Revision {
				continue
			}
		}
		return n, after, err
	}
}

func sameElements[T comparable](a, b []T) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(v T) bool { return !slices.Contains(b, v) })
}

func newServiceList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "list NETWORK",
		Short:             "List the services of a network",
		Example:           "  rootctl network service list home\n  rootctl network service list home -o json",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, args []string) error {
			return e.print(n.Services, nil, func() {
				if len(n.Services) == 0 {
					e.note("no services: rootctl network service add %s dns gives the devices DNS names", nameOf(n))
					return
				}
				for s, row := range rows(e, n.Services, "NAME", "ADDRESS", "TO") {
					row(s.Name, joined(s.Addresses, " "), n.ServiceText(s))
				}
			})
		}),
	}
}

func newServiceSet(e *env) *cobra.Command {
	var o serviceOptions
	c := &cobra.Command{
		Use:   "set NETWORK NAME",
		Short: "Change a service",
		Long: "set changes only the settings whose flags you give. --to, --address and --resolver replace the whole list.\n\n" +
			"Devices see all services of a network as one machine, so the services share their tags. --tag sets one and keeps the " +
			"others; --tag none removes all.\n\n" + serviceResolvers + serviceTo,
		Example: "  rootctl network service set home dns --resolver 9.9.9.9\n" +
			"  rootctl network service set home dns --resolver 10.20.0.53 --resolver corp.example=192.168.7.1 --shared-domain\n" +
			"  rootctl network service set home dns --tag role=server\n" +
			"  rootctl network service set home web --to 10.0.0.6:443",
		ValidArgsFunction: e.completeServices(),
		RunE: func(cmd *cobra.Command, args []string) error {
			given, name := cmd.Flags().Changed, strings.ToLower(args[1])
			if !slices.ContainsFunc([]string{"to", "dns", "resolver", "shared-domain", "address", "proxy-protocol", "tag"}, given) {
				return usageError("name what to change, such as --to or --resolver")
			}
			before, after, err := e.changeServices(cmd.Context(), args[0], func(n *admin.Network, c *admin.Change) error {
				services := slices.Clone(n.Services)
				i := slices.IndexFunc(services, func(s admin.NetworkService) bool { return s.Name == name })
				if i < 0 {
					return noService(n, name)
				}
				if c.Services = services; given("to") || given("dns") || given("address") || given("proxy-protocol") {
					c.Mark(&c.Services)
				}
				return o.apply(given, n, &services[i], c)
			})
			if err != nil {
				return o.explain(cmd.Context(), e, before, err)
			}
			s, ok := after.Service(name)
			if !ok {
				return noService(after, name)
			}
			return e.print(s, nil, func() {
				e.printf("service %s answers at %s: %s\n", name, joined(s.Addresses, " "), after.ServiceText(s))
			})
		},
	}
	o.flags(c)
	return c
}

func noService(n *admin.Network, name string) error {
	var names []string
	for i := range n.Services {
		names = append(names, n.Services[i].Name)
	}
	u := &userError{what: fmt.Sprintf("network %s has no service %s", nameOf(n), name), hint: "it has " + strings.Join(names, ", ")}
	if len(names) == 0 {
		u.hint = "rootctl network service add makes one"
	}
	return u
}

func newServiceRemove(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "remove NETWORK NAME...",
		Short:             "Remove services, and free their addresses",
		Long:              "remove deletes services and closes their connections at once. A device stops using a removed DNS server with its next configuration.",
		Example:           "  rootctl network service remove home web",
		ValidArgsFunction: e.completeServices(),
		RunE: func(cmd *cobra.Command, args []string) error {
			var gone []admin.NetworkService
			n, _, err := e.changeServices(cmd.Context(), args[0], func(n *admin.Network, c *admin.Change) error {
				c.Services, gone = slices.Clone(n.Services), []admin.NetworkService{}
				for _, name := range args[1:] {
					i := slices.IndexFunc(c.Services, func(s admin.NetworkService) bool { return s.Name == strings.ToLower(name) })
					if i >= 0 {
						c.Mark(&c.Services)
						gone, c.Services = append(gone, c.Services[i]), slices.Delete(c.Services, i, i+1)
					}
				}
				return nil
			})
			return e.print(gone, err, func() {
				for _, name := range args[1:] {
					if s, ok := n.Service(strings.ToLower(name)); ok {
						e.printf("removed service %s at %s\n", s.Name, joined(s.Addresses, " "))
					} else {
						e.note("%s", noService(n, name))
					}
				}
			})
		},
	}
}

func (e *env) completeServices() cobra.CompletionFunc {
	return e.completeIn(func(_ context.Context, n *admin.Network) (out []string) {
		for i := range n.Services {
			out = append(out, n.Services[i].Name+"\t"+n.ServiceText(&n.Services[i]))
		}
		return out
	})
}

// nameOf returns the argument that selects a network in a command.
func nameOf(n *admin.Network) string {
	if n.Name == "" || strings.ContainsFunc(n.Name, func(r rune) bool {
		return r != '-' && r != '_' && r != '.' && !unicode.IsLetter(r) && !unicode.IsDigit(r)
	}) {
		return n.ID.String()
	}
	return n.Name
}

package console

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// networkServices is the page with the services of a network, and all its DNS settings.
func networkServices() *page {
	return &page{
		path: "/networks/{id}/services", template: "services.html", tab: "/networks",
		manual: "services.md",
		show:   showServices,
		do: map[string]action{
			"add": {networks, inNetwork(addService)}, "remove": {networks, inNetwork(removeService)},
			"save": {networks, saveNames}, "tags": {networks, saveServiceTags},
		},
	}
}

func addService(q *request, n *admin.Network) (string, error) {
	s := admin.NetworkService{Name: strings.ToLower(strings.TrimSpace(q.PostForm.Get("service"))), Proxy: q.PostForm.Has("proxy")}
	forwards, err := admin.ReadAll(strings.Fields(q.PostForm.Get("to")), admin.ParseForward)
	if err != nil {
		return "", badInput(err)
	}
	s.Forwards = slices.Concat(forwards...)
	if s.Addresses, err = admin.ReadAll(admin.SplitWords(q.PostForm.Get("address")), admin.ParseIP); err != nil {
		return "", badInput(err)
	}
	if s.DNS = len(s.Forwards) == 0; s.DNS && s.Name != "dns" {
		why := errors.New("write where your servers reach the service, such as 10.0.0.5:443; only a service called dns needs no target")
		return "", badInput(inField("to", why))
	}
	if _, ok := n.Service(s.Name); ok {
		return "", admin.Refuse("", "service "+s.Name+" already exists", "remove it first")
	}
	c := &admin.Change{ID: n.ID, Revision: n.Revision}
	c.Mark(&c.Services)
	c.Services = append(slices.Clone(n.Services), s)
	return q.saveChange(c, "Service "+s.Name+" added to "+n.Name)
}

func removeService(q *request, n *admin.Network) (string, error) {
	name := q.PostForm.Get("device") // change stores the button's argument in this field
	if !slices.ContainsFunc(n.Services, func(s admin.NetworkService) bool { return s.Name == name }) {
		return "", admin.Refuse("", "there is no service "+name, "another user may have removed it")
	}
	c := &admin.Change{ID: n.ID, Revision: n.Revision}
	c.Mark(&c.Services)
	c.Services = slices.DeleteFunc(slices.Clone(n.Services), func(s admin.NetworkService) bool { return s.Name == name })
	return q.saveChange(c, "Service "+name+" removed from "+n.Name)
}

func saveNames(q *request) (string, error) {
	n, err := q.shownNetwork()
	if err != nil {
		return "", err
	}
	c := &admin.Change{ID: n.ID, Revision: n.Revision}
	c.Mark(&c.Records)
	for _, line := range lines(q.PostForm.Get("records")) {
		c.Records = append(c.Records, strings.ReplaceAll(line, "\t", " "))
	}
	if err := c.SetResolvers(n, admin.SplitWords(q.PostForm.Get("resolvers"))); err != nil {
		return "", badInput(err)
	}
	c.SharedDomain = q.PostForm.Has("shared_domain")
	if c.SharedDomain != n.SharedDomain {
		c.Mark(&c.SharedDomain)
	}
	if err := readDNS(q.PostForm, n, c); err != nil {
		return "", badInput(err)
	}
	return q.saveChange(c, "DNS settings of "+n.Name+" saved")
}

// readDNS adds the domain and its servers to a change, if the form has other ones than the network.
func readDNS(f url.Values, n *admin.Network, c *admin.Change) (err error) {
	if !f.Has("dns") {
		return nil
	}
	c.DNS, err = admin.ParseDNS(strings.Fields(f.Get("dns")))
	if c.DNS.Domain != n.DNS.Domain || !slices.Equal(c.DNS.Servers, n.DNS.Servers) {
		c.Mark(&c.DNS)
	}
	return inField("dns", err)
}

func saveServiceTags(q *request) (string, error) {
	n, err := q.shownNetwork()
	if err != nil {
		return "", err
	}
	c := &admin.Change{ID: n.ID, Revision: n.Revision}
	c.Mark(&c.ServiceTags)
	c.ServiceTags, err = readTags(n, q.PostForm, "tags")
	if err != nil {
		return "", badInput(err)
	}
	return q.saveChange(c, "Tags of the services of "+n.Name+" saved")
}

package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2"
)

// perPage is how many devices a page lists.
const perPage = 50

// networkList is the page with all networks, where new ones are made.
func networkList() *page {
	return &page{
		path: "/networks", template: "networks.html", title: "Networks", tab: "/networks", every: 2 * time.Second,
		manual: "networks.md#create-a-network",
		show:   func(q *request) (any, error) { return q.visibleNetworks() },
		do:     map[string]action{"create": {networks, createNetwork}},
	}
}

// visibleNetworks returns the networks that the rights of the session cover.
func (q *request) visibleNetworks() ([]admin.Network, error) {
	all, err := q.Source.Networks(q.Context())
	return slices.DeleteFunc(all, func(n admin.Network) bool { return !q.session.rights.Covers(n.ID) }), err
}

func createNetwork(q *request) (string, error) {
	all, err := q.Source.Networks(q.Context())
	if err != nil {
		return "", err
	}
	f := q.PostForm
	name := strings.TrimSpace(f.Get("name"))
	if name == "" {
		return "", badInput(inField("name", errors.New("the network needs a name")))
	}
	c, err := admin.NewNetwork(name, strings.TrimSpace(f.Get("subnet")), f.Has("public"), all)
	if err != nil {
		return "", err
	}
	if err := q.check(c); err != nil {
		return "", err
	}
	if _, err := q.review(&admin.Proposal{Create: c}); err != nil {
		return "", err
	}
	done := "Network " + name + " created"
	n, err := q.CreateNetwork(q.recordedAs("create network: "+c.Detail()), c)
	if err != nil {
		return "", err
	}
	q.next = "/networks/" + n.ID.String()
	return withWarnings(done, n.Warnings), nil
}

// networkData is what all pages of a network show.
type networkData struct {
	*admin.Network
	Part  string // last part of the URL: "", "routes", "settings", "services", "rules", "invitations"
	Rows  *deviceRows
	Rules rulesData
	Flaws []admin.Effect
}

// Title returns the name of the network.
func (d *networkData) Title() string { return cmp.Or(d.Name, d.ID.String()) }

func (q *request) network() (*admin.Network, error) {
	id, err := vl2.ParseNetworkID(q.PathValue("id"))
	if err != nil {
		return nil, &admin.Error{Status: http.StatusNotFound, Why: err.Error()}
	}
	return q.ShowNetwork(q.Context(), id)
}

// inNetwork gives an action the network of the page.
func inNetwork(run func(*request, *admin.Network) (string, error)) func(*request) (string, error) {
	return func(q *request) (string, error) {
		n, err := q.network()
		if err != nil {
			return "", err
		}
		return run(q, n)
	}
}

// shownNetwork returns the network, unless it has changed since the form was shown.
func (q *request) shownNetwork() (*admin.Network, error) {
	n, err := q.network()
	if err == nil && q.PostForm.Get("revision") != strconv.FormatUint(n.Revision, 10) {
		err = admin.Refuse("", "another user has changed this network", "compare, and save again")
	}
	return n, err
}

// networkDevices is the first page of a network. It lists the devices; without filters, the waiting ones come first.
func networkDevices() *page {
	return &page{
		path: "/networks/{id}", template: "network.html", tab: "/networks", every: 2 * time.Second,
		manual: "networks.md#find-devices",
		show: func(q *request) (any, error) {
			n, err := q.network()
			if err != nil {
				return nil, err
			}
			d := &networkData{Network: n}
			if d.Rows, err = q.searchDevices(admin.DeviceSearch{Network: n.ID}); err != nil {
				return nil, err
			}
			d.Rows.offerTags(*n)
			if len(d.Rows.Query) > 0 || n.Waiting == 0 {
				return d, nil
			}
			waiting, err := q.FindDevices(q.Context(), &admin.DeviceQuery{Network: n.ID, Waiting: true, Limit: perPage})
			if err != nil {
				return nil, err
			}
			others := slices.DeleteFunc(d.Rows.Devices, func(v admin.FoundDevice) bool { return v.Waiting })
			d.Rows.Devices = append(waiting.Devices, others...)
			return d, nil
		},
		do: selectionActions(),
	}
}

// networkSettings is the page with everything that devices get from a network.
func networkSettings() *page {
	return &page{
		path: "/networks/{id}/settings", template: "settings.html", tab: "/networks",
		manual: "networks.md#addresses-routes-dns",
		show: func(q *request) (any, error) {
			n, err := q.network()
			if err != nil {
				return nil, err
			}
			flaws, err := q.flaws(n)
			return &networkData{Network: n, Part: "settings", Flaws: flaws}, err
		},
		do: map[string]action{
			"save": {networks, saveNetwork},
			"delete": {networks, inNetwork(func(q *request, n *admin.Network) (string, error) {
				if q.PostForm.Get("id") != n.ID.String() {
					return "", badInput(inField("id", errors.New("to delete the network, type its ID")))
				}
				done := "Network " + n.Name + " deleted"
				_, err := q.DeleteNetwork(q.recordedAs("delete network "+n.ID.String()), n.ID)
				q.next, q.changed = "/networks", append(q.changed, n.ID)
				return done, err
			})},
		},
	}
}

func saveNetwork(q *request) (string, error) {
	n, err := q.shownNetwork()
	if err != nil {
		return "", err
	}
	f := q.PostForm
	c := &admin.Change{ID: n.ID, Revision: n.Revision}
	c.Mark(&c.Name, &c.Public, &c.Broadcast, &c.MTU, &c.MulticastLimit, &c.Assign)
	c.Name, c.Public, c.Broadcast = strings.TrimSpace(f.Get("name")), f.Has("public"), f.Has("broadcast")
	c.Assign = admin.Assign{IPv4: f.Has("ipv4"), IPv6: f.Has("ipv6"), RFC4193: f.Has("rfc4193"), SixPlane: f.Has("6plane")}
	mtu, mtuErr := readNumber(f, "mtu", "the MTU", 16)
	limit, limitErr := readNumber(f, "limit", "the multicast limit", 32)
	c.MTU, c.MulticastLimit = uint16(mtu), uint32(limit)
	var poolsErr, watchesErr error
	c.Pools, poolsErr = admin.ReadAll(admin.SplitList(f.Get("pools")), admin.ParsePool)
	if !slices.Equal(c.Pools, n.Pools) {
		c.Mark(&c.Pools)
	}
	c.Watches, watchesErr = admin.ReadAll(lines(f.Get("watches")), n.ParseWatch)
	if f.Has("watches") && !slices.Equal(c.Watches, n.Watches) {
		c.Mark(&c.Watches)
	}
	err = errors.Join(mtuErr, limitErr, inField("pools", poolsErr), inField("watches", watchesErr), readDNS(f, n, c))
	if err := errors.Join(err, readAdvanced(f, n, c)); err != nil {
		return "", badInput(err)
	}
	return q.saveChange(c, "Settings of "+c.Name+" saved")
}

// readAdvanced adds the certificate window and the relays to a change if they differ, because older members refuse them.
func readAdvanced(f url.Values, n *admin.Network, c *admin.Change) (err error) {
	if text := strings.TrimSpace(f.Get("window")); f.Has("window") && !isPresentWindow(n, text) {
		if c.Mark(&c.CertificateWindowSeconds); text != "" { // else the default
			c.CertificateWindowSeconds, err = admin.ParseCertificateWindow(text)
		}
	}
	if err != nil || !f.Has("relays") {
		return inField("window", err)
	}
	if c.Relays, err = admin.ParseRelays(f.Get("relays")); !slices.Equal(c.Relays, n.Relays) {
		c.Mark(&c.Relays)
	}
	return inField("relays", err)
}

func isPresentWindow(n *admin.Network, text string) bool {
	seconds, err := parseSeconds(text)
	return err == nil && seconds == n.CertificateWindowSeconds
}

// lines returns the non-empty lines of a text, trimmed.
func lines(text string) (all []string) {
	for l := range strings.Lines(text) {
		if l = strings.TrimSpace(l); l != "" {
			all = append(all, l)
		}
	}
	return all
}

// rulesData is the text of the rules, and what they do to frames between two devices.
type rulesData struct {
	Text     string
	IsDraft  bool // Text is a proposal, and not what the network has
	From, To string
	Verdicts []admin.RuleVerdict
	Mistake  string // why there are no verdicts
}

// networkRules is the page to write rules.
func networkRules() *page {
	return &page{
		path: "/networks/{id}/rules", template: "rules.html", tab: "/networks", show: showRules,
		manual: "policy.md",
		do: map[string]action{"save": {networks, inNetwork(func(q *request, n *admin.Network) (string, error) {
			c, err := n.ParseRulesOrPolicy([]byte(strings.ReplaceAll(q.PostForm.Get("rules"), "\r\n", "\n")))
			if err != nil {
				return "", badInput(inField("rules", err))
			}
			if q.PostForm.Has("revision") { // the form has the whole text, so it would undo a later change
				if _, err := q.shownNetwork(); err != nil {
					return "", err
				}
				c.Revision = n.Revision
			}
			if c.Policy != "" {
				return q.saveChange(c, "Policy saved")
			}
			return q.saveChange(c, plural(len(c.Rules), "rule", "rules")+" saved")
		})}},
	}
}

func showRules(q *request) (any, error) {
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	d := &networkData{Network: n, Part: "rules"}
	r := &d.Rules
	r.Text = input.Escape(n.RulesText(), true) // an earlier release may have stored control characters
	if draft := policyDraft(n); draft != "" {
		r.Text, r.IsDraft = draft, true
	}
	if q.PostForm.Has("rules") { // the submitted rules were refused
		r.Text, r.IsDraft = strings.ReplaceAll(q.PostForm.Get("rules"), "\r\n", "\n"), false
		return d, nil
	}
	if r.From, r.To = q.FormValue("from"), q.FormValue("to"); r.From == "" || r.To == "" {
		return d, nil
	}
	var pair [2]*admin.Device
	for i, text := range []string{r.From, r.To} {
		if machine, ok := n.RoutedDevice(text); ok && n.Policy != "" {
			pair[i] = machine
			continue
		}
		if _, ok := n.Service(text); ok {
			s, err := q.Status(q.Context())
			if err != nil {
				return nil, err
			}
			pair[i], _ = n.ServiceDevice(text, s.Address)
			continue
		}
		found, err := q.FindDevices(q.Context(), &admin.DeviceQuery{Network: n.ID, Search: text, Limit: 2})
		switch {
		case err != nil:
			return nil, err
		case len(found.Devices) == 0:
			r.Mistake = fmt.Sprintf("no devices match %q", text)
			return d, nil
		case len(found.Devices) > 1:
			r.Mistake = fmt.Sprintf("several devices match %q", text)
			return d, nil
		}
		pair[i] = &found.Devices[0].Device
	}
	r.Verdicts, err = n.ExplainRules(pair[0], pair[1], nil)
	return d, err
}

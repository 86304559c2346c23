package console

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/rootd/rootd/docs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/vl2"
)

// inventory is a member with a tag in each network. It keeps the searches and the changes of devices.
type inventory struct {
	member
	searched admin.DeviceSearch
	changed  []string
}

func (m *inventory) ShowNetwork(_ context.Context, id vl2.NetworkID) (*admin.Network, error) {
	tags := []admin.NetworkTag{{ID: 1, Name: "role", Values: []admin.TagValue{{Name: "staff", Value: uint32(id & 0xff)}}}}
	return &admin.Network{ID: id, Tags: tags}, nil
}

func (m *inventory) SearchDevices(ctx context.Context, q *admin.DeviceSearch) (*admin.DevicePage, error) {
	m.searched = *q
	return m.member.SearchDevices(ctx, q)
}

func (m *inventory) ChangeDevices(_ context.Context, all *admin.DeviceChanges) ([]admin.Device, error) {
	for _, c := range all.Devices {
		m.changed = append(m.changed, fmt.Sprint(int(all.Network&0xff), c.Set, c.Owner, c.Add, c.ForSeconds, c.WatchSeconds))
	}
	return nil, nil
}

func TestSelection(t *testing.T) {
	m := new(inventory)
	web, l := serve(t, m)
	c := browser(t, web, l, admin.ConsoleNetworks)
	const selected = "&device=8056c2e21c000001-1000000001&device=8056c2e21c000002-1000000001"
	for form, want := range map[string]string{ // with a leading !, the field that the page marks
		"do=edit&owner=Ann&tags=staff":          "1 [owner add]Ann&{[] [{1 1}] [] []} 0 0; 2 [owner add]Ann&{[] [{1 2}] [] []} 0 0",
		"do=edit&owner=nobody&tags=none":        "1 [owner tags]<nil> 0 0; 2 [owner tags]<nil> 0 0",
		"do=edit&for=1 day&watch=10 minutes":    "1 [for_seconds watch_seconds]<nil> 86400 600; 2 [for_seconds watch_seconds]<nil> 86400 600",
		"do=refuse 8056c2e21c000002-1000000002": "2 [authorized]<nil> 0 0",
		"do=edit&owner=ann&for=soon":            "!for",
		"do=edit&tags=stuff":                    "!tags",
		"do=edit":                               "!owner",
	} {
		values, _ := url.ParseQuery(form + selected)
		m.changed = nil
		_, body := ask(t, c, http.MethodPost, web.URL+"/devices", values)
		got := strings.Join(m.changed, "; ")
		if _, rest, failed := strings.Cut(body, `data-field="`); failed {
			got += "!" + rest[:strings.Index(rest, `"`)]
		}
		if got != want {
			t.Errorf("%s: %s, want %s", form, got, want)
		}
	}
}

func TestFiltersReachTheSearch(t *testing.T) {
	m := new(inventory)
	web, l := serve(t, m)
	const query = "search=a&state=offline&offline-for=1+week&tag=staff&system=&gateway=on&sort=owner&page=abc"
	_, body := ask(t, browser(t, web, l, admin.ConsoleLook), http.MethodGet, web.URL+"/?"+query, nil)
	want := admin.DeviceSearch{
		Search: "a", State: "offline", OfflineSeconds: 7 * 86400, Tag: "staff", Gateway: true, Sort: "owner", Page: "abc", Limit: perPage,
	}
	if m.searched != want {
		t.Errorf("the search is %+v, want %+v", m.searched, want)
	}
	if !strings.Contains(body, "sort=-owner&amp;state=offline") || !strings.Contains(body, `<option value="staff" selected>`) {
		t.Errorf("the page does not keep the filters:\n%s", body)
	}
}

func TestFieldOf(t *testing.T) {
	form := url.Values{"do": {"save"}, "name": {"nas"}, "mtu": {"5"}, "addresses": {"10.20.0.5"}, "auto": {"on"}}
	for message, want := range map[string]string{
		"invalid MTU: 5 is not between 1280 and 10000":     "mtu",
		"nas cannot have 10.20.0.5: another device has it": "addresses",
		"no quorum, so nothing was saved":                  "",
	} {
		if got := fieldOf(errors.New(message), form); got != want {
			t.Errorf("%s: field %q, want %q", message, got, want)
		}
	}
}

func TestPolicyDraft(t *testing.T) {
	fresh := admin.NetworkSettings{Rules: vl2.DefaultRules()}
	used := fresh
	used.Services = []admin.NetworkService{{Name: "dns", DNS: true}}
	used.Tags = []admin.NetworkTag{{ID: 1, Name: "may", Values: []admin.TagValue{{Name: "print", Value: 1, Flag: true}}}}
	used.GatewayRoutes = []admin.GatewayRoute{{Target: admin.Internet}, {Target: netip.MustParsePrefix("192.168.1.0/24")}}
	for _, settings := range []admin.NetworkSettings{fresh, used} {
		n := &admin.Network{NetworkSettings: settings}
		if c, err := n.ParseRulesOrPolicy([]byte(policyDraft(n))); err != nil || c.Policy == "" {
			t.Errorf("the draft is not a policy: %v\n%s", err, policyDraft(n))
		}
	}
	if draft := policyDraft(&admin.Network{Rules: vl2.AcceptAll()}); draft != "" {
		t.Errorf("rules that a front end has set are hidden by\n%s", draft)
	}
}

func TestLinksToTheManual(t *testing.T) {
	var places []string
	for _, p := range pages() {
		if p.template != "" && p.path != "/manual" {
			places = append(places, p.manual)
		}
	}
	for _, kind := range problem.Kinds() {
		places = append(places, kind.Page)
	}
	rendered := map[string]string{}
	for _, place := range places {
		name, anchor, _ := strings.Cut(place, "#")
		markdown, err := fs.ReadFile(docs.Pages, name)
		if rendered[name] == "" {
			rendered[name] = string(renderManual(name, markdown).HTML)
		}
		if err != nil || anchor != "" && !strings.Contains(rendered[name], ` id="`+anchor+`"`) {
			t.Errorf("the manual has no place %q: %v", place, err)
		}
	}
	page := renderManual("internals/raft.md", []byte("# A\n[b](../backups.md#checks) [c](../../fsm/apply.go)\n"))
	if want := `<a href="/manual?page=backups.md#checks">b</a> c`; !strings.Contains(string(page.HTML), want) || page.Title() != "A" {
		t.Errorf("%s, want %s", page.HTML, want)
	}
}

func TestTimesInProblems(t *testing.T) {
	const want = `&lt;b&gt; since <time datetime="2026-12-29T14:53:52Z">2026-12-29 14:53 UTC</time>, not 2026-13-29T14:53:52Z`
	if got := withStamps("<b> since 2026-12-29T14:53:52Z, not 2026-13-29T14:53:52Z"); got != want {
		t.Errorf("got %s", got)
	}
}

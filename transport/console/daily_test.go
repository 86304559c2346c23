package console

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// optionalParts are the interfaces that some pages need besides [Source].
type optionalParts interface {
	admin.SignIn
	admin.APITokens
	admin.Tokens
	admin.Credentials
	admin.BackupEditor
	webhookSource
	upgradeSource
}

func (m *member) note(a ...any) { m.called = append(m.called, strings.TrimSpace(fmt.Sprintln(a...))) }

func (m *member) SearchDevices(context.Context, *admin.DeviceSearch) (*admin.DevicePage, error) {
	d := m.device(false)
	d.Owner, d.IPs = m.name, []netip.Prefix{netip.MustParsePrefix("10.20.0.5/24")}
	return &admin.DevicePage{Devices: []admin.FoundDevice{{Network: home, NetworkName: m.name, Device: d}}, Matches: 51, Next: m.name}, nil
}

func (m *member) People(context.Context) ([]admin.Person, error) {
	return []admin.Person{{Name: "ann", Issuer: m.name}, {Name: m.name, Barred: true}}, nil
}

func (m *member) ShowPerson(_ context.Context, name string) (*admin.Person, error) {
	items := []admin.Holding{{Kind: admin.HoldingInvitation, Name: m.name, Network: home, NetworkName: m.name, Detail: m.name}}
	unowned := []admin.Holding{{Kind: admin.HoldingAPIToken, ID: m.name, Name: m.name}}
	return &admin.Person{Name: name, Issuer: m.name, Holdings: &admin.Holdings{Items: items, Unowned: unowned}}, nil
}

func (m *member) SignInStatus(context.Context) (*admin.SignInStatus, error) {
	return &admin.SignInStatus{Refusals: []admin.ChangeRecord{{What: m.name}}}, nil
}

func (m *member) BarPerson(_ context.Context, q *admin.PersonChange) (*admin.Person, error) {
	m.note("bar", q.Name, q.Barred)
	return &admin.Person{Name: q.Name}, nil
}

func (m *member) ChangeDevices(_ context.Context, c *admin.DeviceChanges) ([]admin.Device, error) {
	m.note("device", c.Devices[0].Set, c.Devices[0].Authorized, c.Devices[0].ForSeconds)
	return nil, nil
}

func (m *member) Children(context.Context, *admin.CredentialName) ([]admin.Child, error) {
	return []admin.Child{{Kind: admin.ChildWebhook, ID: m.name, Detail: m.name}, {Kind: admin.ChildDevices, Command: m.name}}, nil
}

func (m *member) RevokeChildren(_ context.Context, q *admin.CredentialName) ([]admin.Child, error) {
	m.note("revoke children", q.Kind, q.Name)
	return nil, nil
}

func (m *member) APITokens(context.Context) ([]admin.APIToken, error) {
	return []admin.APIToken{{Name: "ann", Networks: []vl2.NetworkID{home}}, {Name: m.name}}, nil
}

func (m *member) RevokeAPIToken(_ context.Context, name string) (*admin.APIToken, error) {
	m.note("revoke API token", name)
	return nil, nil
}

func (m *member) Tokens(context.Context) ([]admin.Token, error) {
	return []admin.Token{{ID: "01", State: admin.TokenOpen, Note: m.name}}, nil
}

func (m *member) RevokeToken(_ context.Context, id string) (*admin.Token, error) {
	m.note("revoke join token", id)
	return nil, nil
}

func (m *member) Webhooks(context.Context) ([]admin.Webhook, error) {
	return []admin.Webhook{{Name: m.name, Host: m.name, Problem: m.name, Waiting: 2}}, nil
}

func (m *member) AddWebhook(_ context.Context, q *admin.NewWebhook) (*admin.Webhook, error) {
	m.note("add webhook", q.Name, q.URL, q.Subjects)
	return nil, nil
}

func (m *member) RotateWebhook(_ context.Context, q *admin.WebhookRotation) (*admin.Webhook, error) {
	m.note("rotate", q.Name)
	return nil, nil
}

func (m *member) RemoveWebhook(_ context.Context, name string) (*admin.Webhook, error) {
	m.note("remove webhook", name)
	return nil, nil
}

func (m *member) BackupStatus(context.Context) (*admin.BackupStatus, error) {
	to := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	return &admin.BackupStatus{
		On: true, Restorable: &admin.BackupRestorable{Where: m.name, To: to}, Warnings: []string{"x" + m.name},
		Copies: []admin.BackupCopy{{Where: m.name, Problem: m.name, Checked: to}}, Drill: &admin.Drill{Failure: m.name},
	}, nil
}

func (m *member) Operation(context.Context) (*admin.Operation, error) {
	return &admin.Operation{ID: "b", Kind: "upgrade", By: m.name, Running: true, ByLeader: true, History: []admin.OperationLine{
		{ID: "a", Text: "an earlier step"}, {ID: "b", Text: "driver 5893dc70"}, {ID: "b", Text: "done " + m.name},
	}}, nil
}

func (m *member) UpgradeStatus(context.Context) (*admin.UpgradeStatus, error) {
	return &admin.UpgradeStatus{Members: []admin.MemberProgram{
		{Name: "m1", Turn: &admin.MemberTurn{Operation: "b", Outcome: admin.TurnTrial, Reason: m.name}},
		{Name: "m2", Turn: &admin.MemberTurn{Operation: "a", Outcome: admin.TurnKept}},
	}}, nil
}

func (m *member) Settings(context.Context) ([]admin.Setting, error) {
	return []admin.Setting{{Key: "feature_level", Value: "4"}}, nil
}

// TestDailyChanges: each form makes its change with the role that the admin API needs for it, and not with a lower one.
func TestDailyChanges(t *testing.T) {
	m := &member{name: "x"}
	web, l := serve(t, m)
	device := "/networks/" + home.String() + "/devices/1000000001"
	for _, f := range []struct {
		needs            role
		path, form, want string
	}{
		{networks, device, "do=authorize&for=1d", "device [authorized for_seconds] true 86400"},
		{networks, device, "do=authorize&for=", "device [authorized] true 0"},
		{networks, device, "do=shut-out&for=1d", "device [authorized] false 0"},
		{
			networks, device, "do=save&authorized=on&owner=+ben@example.net",
			"device [name bridge no_auto_assign addresses tags capabilities owner] true 0",
		},
		{everything, "/people/ann", "do=shut-out", "bar ann true"},
		{everything, "/people/ann", "do=readmit", "bar ann false"},
		{everything, "/people/ann", "do=revoke-made", "revoke children person ann"},
		{everything, "/tokens/ci", "do=revoke", "revoke API token ci"},
		{everything, "/tokens/ci", "do=revoke-made", "revoke children api-token ci"},
		{everything, "/members", "do=revoke&token=01", "revoke join token 01"},
		{everything, "/webhooks", "do=add&name=chat&url=https://chat.example&backup=on", "add webhook chat https://chat.example [backup]"},
		{everything, "/webhooks", "do=rotate&name=chat", "rotate chat"},
		{everything, "/webhooks", "do=remove&name=chat", "remove webhook chat"},
	} {
		form, err := url.ParseQuery(f.form)
		if err != nil {
			t.Fatal(err)
		}
		m.called = nil
		status, _ := ask(t, browser(t, web, l, (f.needs-1).String()), http.MethodPost, web.URL+f.path, form)
		if status != http.StatusForbidden || m.called != nil {
			t.Errorf("%s %s with a lower role: status %d, %q", f.path, f.form, status, m.called)
		}
		status, body := ask(t, browser(t, web, l, f.needs.String()), http.MethodPost, web.URL+f.path, form)
		if got := strings.Join(m.called, "; "); status != http.StatusOK || got != f.want {
			t.Errorf("%s %s: status %d, %q, want %q", f.path, f.form, status, got, f.want)
		}
		makesSecret := form.Get("do") == "add" || form.Get("do") == "rotate"
		if strings.Contains(body, "whsec_") != makesSecret {
			t.Errorf("%s %s: the page shows a secret: %v", f.path, f.form, !makesSecret)
		}
	}
}

// routed is a member whose network reaches one subnet with and without a gateway.
type routed struct{ member }

func (r *routed) ShowNetwork(context.Context, vl2.NetworkID) (*admin.Network, error) {
	n, target := r.network(), netip.MustParsePrefix("192.168.1.0/24")
	n.Routes = []admin.NetworkRoute{{Target: target}, {Target: target, Via: netip.MustParseAddr("10.20.0.5")}}
	_, n.GatewayRoutes, _ = admin.ParseRoutes("10.7.0.0/24 through pi1 else pi2")
	n.Gateways = []admin.Gateway{{Address: 7, Name: "pi1", State: admin.GatewayDown}, {Address: 8, Name: "pi2", State: admin.GatewayUp}}
	return &n, nil
}

func TestRoutes(t *testing.T) {
	m := &routed{member{name: "router"}}
	web, l := serve(t, m)
	c, page := browser(t, web, l, admin.ConsoleNetworks), web.URL+"/networks/"+home.String()+"/routes"
	if _, body := ask(t, c, http.MethodGet, page, nil); !strings.Contains(body, "/devices/1000000001") {
		t.Errorf("the gateway is not named:\n%s", body)
	}
	for form, want := range map[string]string{ // with a leading !, the page has it, and nothing is changed
		"do=add&target=10.5.0.7/24":                 "[add] [10.5.0.0/24]",
		"do=add&target=10.5.0.0/24&via=10.20.0.9":   "[add] [10.5.0.0/24 via 10.20.0.9]",
		"do=add&target=10.5.0.0/24&via=Router":      "[add] [10.5.0.0/24 through Router]",
		"do=add&target=internet&via=a, b&for=staff": "[add] [0.0.0.0/0 through a or b for staff]",
		"do=add&target=10.5.0.0/24&for=staff":       "!only a route with a gateway",
		"do=add&target=10.5.0.0/24&via=10.20.0.533": "!10.20.0.533",
		"do=remove&route=10.7.0.0/24 through pi1":   "[gateway_routes] [10.7.0.0/24 through pi2]",
		"do=remove&route=10.7.0.0/24 through pi3":   "!there is no route",
		"do=add&target=10.5.0.0":                    "!as a subnet",
		"do=remove&route=192.168.1.0/24":            "[routes] [192.168.1.0/24 via 10.20.0.5]",
		"do=remove&route=10.5.0.0/24":               "!there is no route",
	} {
		values, _ := url.ParseQuery(form)
		m.changes = nil
		_, got := ask(t, c, http.MethodPost, page, values)
		want, refused := strings.CutPrefix(want, "!")
		for _, change := range m.changes {
			if change.Add != nil {
				change.Routes, change.GatewayRoutes = change.Add.Routes, change.Add.GatewayRoutes
			}
			got = fmt.Sprint(change.Set, change.RouteTexts())
		}
		if !strings.Contains(got, want) || refused != (m.changes == nil) {
			t.Errorf("%s: want %q in\n%s", form, want, got)
		}
	}
}

func TestClusterPages(t *testing.T) {
	web, l := serve(t, &member{name: "x"})
	c := browser(t, web, l, admin.ConsoleLook)
	for path, texts := range map[string][]string{ // with a leading !, the page must not have it
		"/backups": {`Restorable up to <time datetime="2026-01-02T03:04:05Z">`, `--at "2026-01-02 03:04:05Z"`},
		"/upgrade": {"have begun: 1 of 2", "done x", "!driver", "!an earlier step", "!finalize"},
		"/members": {"sudo rootctl token create", "!Revoke"},
	} {
		_, body := ask(t, c, http.MethodGet, web.URL+path, nil)
		for _, text := range texts {
			if text, absent := strings.CutPrefix(text, "!"); strings.Contains(html.UnescapeString(body), text) == absent {
				t.Errorf("%s has %q: %v", path, text, absent)
			}
		}
	}
}

func TestRelayedText(t *testing.T) {
	one := []vl1.Address{1}
	for _, c := range []struct {
		relayed *admin.RelayedDevices
		device  admin.Device
		want    string
	}{
		{nil, admin.Device{Address: 1, Online: true}, ""},
		{&admin.RelayedDevices{Devices: one}, admin.Device{Address: 1}, "yes"},
		{&admin.RelayedDevices{Devices: one}, admin.Device{Address: 2, Online: true}, "no"},
		{&admin.RelayedDevices{Devices: one}, admin.Device{Address: 2}, ""},
		{&admin.RelayedDevices{Unasked: []string{"m2"}}, admin.Device{Address: 2, Online: true}, ""},
		{&admin.RelayedDevices{}, admin.Device{Address: 2, Online: true, Upstream: &admin.UpstreamDevice{}}, "yes"},
	} {
		if got := relayedText(c.relayed, &c.device); got != c.want {
			t.Errorf("relayedText(%+v, device %s) = %q, want %q", c.relayed, c.device.Address, got, c.want)
		}
	}
}

func TestRecentIsNotFromBeforeAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		c := cached[int]{background: t.Context(), ask: func(context.Context) (int, error) { calls++; return calls, nil }}
		first, again := c.recent(t.Context()), c.recent(t.Context())
		time.Sleep(time.Hour)
		if later := c.recent(t.Context()); first != 1 || again != 1 || later != 2 {
			t.Errorf("the results are of calls %d, %d and %d, want 1, 1 and 2", first, again, later)
		}
	})
}

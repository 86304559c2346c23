package netadmin

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestNewRulesKeepWhatDevicesHave(t *testing.T) {
	const team, printing = "tag team id 5 enum 1 shop enum 2 admins; ", "cap print id 1 accept dport 9100;; "
	for text, want := range map[string]string{
		team + printing + "cap all id 2 accept;; accept;":                  "<nil> []",
		team + "cap all id 1 accept;; accept;":                             "capability print (id 1), which would become all",
		"tag team id 5 enum 1 admins enum 2 shop; " + printing + "accept;": "team=shop (1), which would become admins",
		"tag floor id 5 enum 1 first; " + printing + "accept;":             "tag team (id 5), which would become floor",
		team + "cap printing id 1 accept dport 9100;; accept;":             "<nil> [devices such as aa00000001 had capability 1 print, and now",
		team + printing + "drop ipdest fd00::1/64; accept;":                "<nil> [devices find no address in fd00::1/64",
		team + "accept;":          "now have the undefined capability 1",
		team + printing + "drop;": "<nil> [no rule of the network accepts",
	} {
		c, _ := newAdminAPI(t)
		id := createHome(t, c, false).ID
		set := func(text string) string {
			change, err := admin.ParseRules([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			change.ID = id
			n, err := c.ChangeNetwork(t.Context(), change)
			if err != nil {
				return err.Error()
			}
			return fmt.Sprint(err, n.Warnings)
		}
		set(team + printing + "accept;")
		d := admin.DeviceChange{Address: 0xaa00000001}
		d.Tags, d.Capabilities = []admin.DeviceTag{{ID: 5, Value: 1}}, []uint32{1}
		d.Mark(&d.Tags, &d.Capabilities)
		if _, err := c.ChangeDevices(t.Context(), &admin.DeviceChanges{Network: id, Devices: []admin.DeviceChange{d}}); err != nil {
			t.Fatal(err)
		}
		if got := set(text); !strings.Contains(got, want) {
			t.Errorf("rules %q: %s, want %s", text, got, want)
		}
	}
}

func TestFrontEndsCannotLoseACondition(t *testing.T) {
	_, s := newFrontEndAPI(t)
	const accept = `{"rules": [{"type": "MATCH_IPV4_SOURCE", "ip": %q}, {"type": "ACTION_ACCEPT"}]}`
	for _, c := range []struct {
		path, body string
		status     int
	}{
		{frontEndNetwork, fmt.Sprintf(accept, "10.5.0.1"), http.StatusOK},
		{frontEndNetwork, fmt.Sprintf(accept, "10.5.0.1/33"), http.StatusBadRequest},
		{frontEndNetwork, `{"capabilities": [{"id": "admin", "rules": []}]}`, http.StatusBadRequest},
		{frontEndDevice, `{"tags": [[1, "guest"]]}`, http.StatusBadRequest},
		{frontEndDevice, `{"capabilities": ["print"]}`, http.StatusBadRequest},
	} {
		if status, answer := request(t, s, http.MethodPost, c.path, c.body); status != c.status {
			t.Errorf("POST %s: %d %s, want %d", c.body, status, answer, c.status)
		}
	}
}

package console

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// guest is a member with an upstream, on whose planet its devices are.
type guest struct{ member }

func (*guest) Status(context.Context) (*admin.Status, error) {
	collision := problem.UpstreamCollision.If("", "a root knows another key")
	return &admin.Status{Name: "m1", ProblemList: collision, Upstream: &admin.Upstream{
		Planet: &admin.PlanetSummary{WorldID: "0000000008eac90a"}, Speaker: "m2", Relayed: 1, Problems: []string{"a root knows another key"},
		Roots: []admin.ForeignRoot{
			{Address: 0x778cde7190, State: admin.RootAnswers, Endpoint: netip.MustParseAddrPort("192.0.2.1:9993"), RTTMillis: 12},
			{Address: 0x62f865ae71, State: admin.RootCollision},
		},
	}}, nil
}

func (g *guest) FindDevices(context.Context, *admin.DeviceQuery) (*admin.FoundDevices, error) {
	d := g.device(false)
	d.Upstream = &admin.UpstreamDevice{Address: d.Address, Member: "m2", Via: 0x778cde7190}
	return &admin.FoundDevices{Devices: []admin.FoundDevice{{Network: home, Device: d}}}, nil
}

func TestUpstream(t *testing.T) {
	web, l := serve(t, &guest{})
	c := browser(t, web, l, admin.ConsoleLook)
	for path, texts := range map[string][]string{
		"/servers":            {"1<small> of 2 roots answer", "Connected through m2", "A root knows another key."},
		"/planet":             {"0000000008eac90a", "192.0.2.1:9993", "12 ms", "collision"},
		"/devices/1000000001": {"Its server is m2: relayed by 778cde7190"},
		"/networks/" + home.String() + "/devices/1000000001": {"m2, relayed by 778cde7190"},
	} {
		status, body := ask(t, c, http.MethodGet, web.URL+path, nil)
		for _, text := range texts {
			if status != http.StatusOK || !strings.Contains(body, text) {
				t.Errorf("%s: status %d, without %q", path, status, text)
			}
		}
	}
}

package console

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// blockingMember has one authorized device and one blocked device.
type blockingMember struct {
	member
	forgotten []string
}

func (*blockingMember) Devices(_ context.Context, _ vl2.NetworkID, _ string, yield func(*admin.Device) error) error {
	if err := yield(&admin.Device{Address: 0xaa00000001, Authorized: true}); err != nil {
		return err
	}
	return yield(&admin.Device{Address: 0xbb00000002})
}

func (m *blockingMember) ChangeDevices(_ context.Context, c *admin.DeviceChanges) ([]admin.Device, error) {
	for i := range c.Devices {
		m.forgotten = append(m.forgotten, c.Devices[i].Address.String())
	}
	return nil, nil
}

func TestForgetLeavesOutBlockedDevices(t *testing.T) {
	const authorized, blocked, leftOut = "aa00000001", "bb00000002", "left out 1 blocked device"
	m := &blockingMember{name: "home"}
	web, logins := serve(t, m)
	client := browser(t, web, logins, admin.ConsoleEverything)
	for _, c := range []struct {
		query               string
		selected, forgotten []string
	}{
		{"?offline-for=90d", []string{authorized, blocked}, []string{authorized}},
		{"?offline-for=90d", []string{blocked}, nil},
		{"", []string{authorized}, []string{authorized}},
		{"?state=blocked", []string{blocked}, []string{blocked}},
	} {
		m.forgotten = nil
		_, page := ask(t, client, http.MethodPost, web.URL+"/networks/"+home.String()+c.query, url.Values{"do": {"forget"}, "device": c.selected})
		if !slices.Equal(m.forgotten, c.forgotten) {
			t.Errorf("%+v: forgot %v", c, m.forgotten)
		}
		if says := strings.Contains(page, leftOut); says != (len(c.forgotten) < len(c.selected)) {
			t.Errorf("%+v: the page says %q: %t", c, leftOut, says)
		}
	}
}

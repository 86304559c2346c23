package rootctl

import (
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

func TestClientsWithoutSignInLink(t *testing.T) {
	for version, want := range map[string]bool{"": false, "1.8.4": false, "1.8.5": true, "1.8.10": true, "1.10.6": true, "1.12.0": false} {
		if showsNoSignInLink(version) != want {
			t.Errorf("version %q: want %t", version, want)
		}
	}
	status := &admin.SignInStatus{Networks: []admin.SignInPolicy{{Network: 1}}}
	authorized := admin.DeviceSettings{Authorized: true}
	for name, c := range map[string]struct {
		device admin.Device
		want   bool
	}{
		"waiting":   {admin.Device{Waiting: true}, true},
		"expired":   {admin.Device{Lapsed: true}, true},
		"signed in": {admin.Device{DeviceSettings: authorized, Owner: "ann", Until: time.Now()}, true},
		"a server":  {admin.Device{DeviceSettings: authorized}, false},
		"blocked":   {admin.Device{}, false},
	} {
		c.device.Version = "1.10.6"
		if needsSignInPage(status, &admin.FoundDevice{Network: 1, Device: c.device}) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
		if needsSignInPage(status, &admin.FoundDevice{Network: 2, Device: c.device}) {
			t.Errorf("%s: it is named in a network without sign-in", name)
		}
	}
}

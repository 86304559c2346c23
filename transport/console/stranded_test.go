package console

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// moved is a cluster with a camera that has been off since before its servers changed.
type moved struct{ member }

func (*moved) Stranded(context.Context, []netip.AddrPort) (*admin.Stranded, error) {
	camera := admin.StrandedDevice{Address: 0x1000000007, Name: "camera", LastSeen: time.Now().Add(-72 * time.Hour)}
	return &admin.Stranded{Count: 1, Devices: []admin.StrandedDevice{camera}}, nil
}

func (m *moved) Drain(ctx context.Context, _ string, _ bool) (*admin.Drain, error) {
	stranded, err := m.Stranded(ctx, nil)
	return &admin.Drain{Stranded: stranded}, err
}

func (m *moved) SetDrain(context.Context, string, bool, admin.DrainOptions) (*admin.Drain, error) {
	m.note("drain")
	return new(admin.Drain), nil
}

func (m *moved) RemoveMember(ctx context.Context, _ string, o admin.RemoveOptions) (*admin.Removal, error) {
	if !o.DryRun {
		m.note("remove")
	}
	stranded, err := m.Stranded(ctx, nil)
	return &admin.Removal{Stranded: stranded}, err
}

func TestStrandedDevicesAreNamed(t *testing.T) {
	source := new(moved)
	web, l := serve(t, source)
	c := browser(t, web, l, admin.ConsoleEverything)
	if _, page := ask(t, c, http.MethodGet, web.URL+"/planet", nil); !strings.Contains(page, "<bdi>camera</bdi>") {
		t.Errorf("the page of the planet lacks the camera:\n%s", page)
	}
	for _, action := range []string{"drain", "remove"} {
		form := url.Values{"do": {action}, "member": {"m2"}, reviewField: {"1"}}
		_, page := ask(t, c, http.MethodPost, web.URL+"/servers", form)
		if !strings.Contains(page, "camera (last seen ") || slices.Contains(source.called, action) {
			t.Errorf("%s does not wait for a confirmation that names the camera; calls: %q\n%s", action, source.called, page)
		}
		form.Del(reviewField)
		ask(t, c, http.MethodPost, web.URL+"/servers", form)
		if !slices.Contains(source.called, action) {
			t.Errorf("%s is not made after its confirmation; calls: %q", action, source.called)
		}
	}
}

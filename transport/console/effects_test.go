package console

import (
	"context"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// warningMember is a source for which every change has one effect.
type warningMember struct {
	member
	effect admin.Effect
	made   int
}

func (m *warningMember) PreviewChange(context.Context, *admin.Proposal) (*admin.ChangePreview, error) {
	return &admin.ChangePreview{Effects: []admin.Effect{m.effect}}, nil
}

func (m *warningMember) NetworkFlaws(context.Context, vl2.NetworkID) ([]admin.Effect, error) {
	return []admin.Effect{{Text: "the pool is in no subnet"}}, nil
}

func (m *warningMember) ChangeNetwork(context.Context, *admin.Change) (*admin.Network, error) {
	m.made++
	return &admin.Network{Warnings: []string{m.effect.Text}}, nil
}

func (m *warningMember) ChangeDevices(context.Context, *admin.DeviceChanges) ([]admin.Device, error) {
	m.made++
	return nil, nil
}

var (
	heldForm    = regexp.MustCompile(`(?s)<form id="held".*?</form>`)
	hiddenField = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)">`)
)

// TestChangeWaitsForConfirmation: the page shows the warning first, and its button makes the change as it was sent.
func TestChangeWaitsForConfirmation(t *testing.T) {
	m := &warningMember{name: "home", effect: admin.Effect{Text: "device <b> loses its address"}}
	web, logins := serve(t, m)
	c := browser(t, web, logins, admin.ConsoleEverything)
	network, warning := web.URL+"/networks/"+home.String(), html.EscapeString(m.effect.Text)
	for path, form := range map[string]url.Values{
		"/settings":           {"do": {"save"}, "revision": {"0"}, "name": {`"a" <b>`}, "mtu": {"2800"}, "limit": {"32"}},
		"/rules":              {"do": {"save"}, "rules": {"drop;\n"}},
		"/devices/1000000001": {"do": {"save"}, "addresses": {"10.9.0.1"}},
		"":                    {"do": {"forget"}, "device": {"1000000001", "1000000002"}},
	} {
		if _, body := ask(t, c, http.MethodGet, network+path, nil); !strings.Contains(body, `name="`+reviewField+`"`) {
			t.Errorf("the form of %q does not ask for a review", path)
		}
		m.made = 0
		status, body := ask(t, c, http.MethodPost, network+path, withReview(form))
		if status != http.StatusConflict || m.made != 0 || !strings.Contains(body, warning) {
			t.Fatalf("%q: status %d, %d changes; want 409, none, and the warning in\n%s", path, status, m.made, body)
		}
		again := url.Values{}
		for _, field := range hiddenField.FindAllStringSubmatch(heldForm.FindString(body), -1) {
			again.Add(field[1], html.UnescapeString(field[2]))
		}
		if again.Encode() != form.Encode() {
			t.Errorf("%q: the button sends %v, want %v", path, again, form)
		}
		status, body = ask(t, c, http.MethodPost, network+path, again)
		if status != http.StatusOK || m.made != 1 || !strings.Contains(body, warning) {
			t.Errorf("%q confirmed: status %d, %d changes; want 200, one, and the warning in\n%s", path, status, m.made, body)
		}
	}
	m.effect.Minor, m.made = true, 0
	if _, body := ask(t, c, http.MethodPost, network+"/rules", withReview(url.Values{"do": {"save"}, "rules": {"drop;"}})); m.made != 1 {
		t.Errorf("a minor effect holds the change:\n%s", body)
	}
	if _, body := ask(t, c, http.MethodGet, network+"/settings", nil); !strings.Contains(body, "pool is in no subnet") {
		t.Errorf("the settings do not show the flaw:\n%s", body)
	}
}

func withReview(form url.Values) url.Values {
	with, _ := url.ParseQuery(form.Encode())
	with.Set(reviewField, "1")
	return with
}

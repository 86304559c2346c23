package portal

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestSystemOfABrowser(t *testing.T) {
	for _, c := range []struct{ agent, query, want string }{
		{"Mozilla/5.0 (Windows NT 10.0; Win64; x64) Chrome/140.0", "", "windows"},
		{"Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) Safari/605.1.15", "", "macos"},
		{"Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Firefox/140.0", "", "linux"},
		{"Mozilla/5.0 (iPhone; CPU iPhone OS 18_0 like Mac OS X) Safari/604.1", "", "ios"},
		{"Mozilla/5.0 (Linux; Android 10; K) Chrome/140.0 Mobile", "", "android"},
		{"Mozilla/5.0 (Windows NT 10.0; Win64; x64)", "?for=ios", "ios"},
		{"Mozilla/5.0 (Windows NT 10.0; Win64; x64)", "?for=other", "windows"},
		{"", "", "android"},
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/i/code"+c.query, http.NoBody)
		r.Header.Set("User-Agent", c.agent)
		if got := systemOf(r).ID; got != c.want {
			t.Errorf("%s%s: got %s, want %s", c.agent, c.query, got, c.want)
		}
	}
}

func TestEachSystemHasOnlyItsSteps(t *testing.T) {
	steps := &invitationSteps{Shell: "the-shell-line", PowerShell: "the-powershell-line"}
	steps.phoneSteps = &phoneSteps{Systems: systems, HasUpstream: true, Networks: []joinedNetwork{{DNS: dnsNone}}}
	const form = `name="device"`
	wanted := map[string]string{"windows": steps.PowerShell, "macos": steps.Shell, "linux": steps.Shell, "ios": form, "android": form}
	for _, steps.System = range systems {
		var page strings.Builder
		if err := templates.ExecuteTemplate(&page, "invitation.html", steps); err != nil {
			t.Fatal(err)
		}
		for _, part := range []string{steps.Shell, steps.PowerShell, form, "style=", "<style", "<script>", `src="http`} {
			if has := strings.Contains(page.String(), part); has != (part == wanted[steps.System.ID]) {
				t.Errorf("the page for %s has %q: %t", steps.System.Name, part, has)
			}
		}
	}
}

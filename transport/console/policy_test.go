package console

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

func TestEditorMarksTheError(t *testing.T) {
	const text = "# für alle\nstaff reach pritner on ssh"
	for why, want := range map[string]string{
		"policy: line 2, column 13: nothing is called so": "[{false # für alle  } {true staff reach  pritner  on ssh}]",
		"line 1, column 3: x":                             "[{true #  für  alle} {false staff reach pritner on ssh  }]",
		"line 1, column 99: x":                            "[{true # für alle  } {false staff reach pritner on ssh  }]",
		"line 3, column 1: x":                             "[{false # für alle  } {false staff reach pritner on ssh  }]",
		"another user has changed this network":           "[{false # für alle  } {false staff reach pritner on ssh  }]",
	} {
		if got := fmt.Sprint(editorLines(text, &admin.Error{Why: why})); got != want {
			t.Errorf("%s: got %s, want %s", why, got, want)
		}
	}
}

func TestChangedLines(t *testing.T) {
	for _, c := range []struct{ before, after, want string }{
		{"a\nb\n", "a\nb", "[]"},
		{"", "a\n", "[{added 1 a}]"},
		{"a\nb\nc\n", "a\n--- x\nc\n", "[{ 1 a} {removed 2 b} {added 2 --- x} { 3 c}]"},
		{"a\nb\n", "b\n", "[{removed 1 a} { 1 b}]"},
	} {
		if got := fmt.Sprint(changedLines(c.before, c.after)); got != c.want {
			t.Errorf("%q to %q: got %s, want %s", c.before, c.after, got, c.want)
		}
	}
}

func TestOnlyASurpriseIsAWarning(t *testing.T) {
	for _, warning := range []string{"", "these are cut off"} {
		gain := &admin.ReachChange{Gain: true, Summary: "guests (3 devices) can now reach nas", Warning: warning}
		gain.From = admin.ReachSide{Devices: 3, Names: []string{"visitor1", "visitor2"}}
		m := &warningMember{name: "home", effect: admin.Effect{Text: "a long list", Reach: gain}}
		web, logins := serve(t, m)
		c, page := browser(t, web, logins, admin.ConsoleNetworks), web.URL+"/networks/"+home.String()+"/rules"
		form := url.Values{"do": {"save"}, "rules": {"guests reach nas"}}
		_, body := ask(t, c, http.MethodPost, page, withReview(form))
		held := heldForm.FindString(body)
		if m.made != 0 || !strings.Contains(held, gain.Summary) || !strings.Contains(held, "visitor2</bdi> and 1 more") {
			t.Errorf("%d changes after the preview\n%s", m.made, held)
		}
		if strings.Contains(held, `class="danger"`) != (warning != "") || !strings.Contains(held, warning) {
			t.Errorf("with the warning %q:\n%s", warning, held)
		}
		_, body = ask(t, c, http.MethodPost, page, form)
		if m.made != 1 || strings.Contains(body, "Warning: "+warning) != (warning != "") || strings.Contains(body, m.effect.Text) {
			t.Errorf("with the warning %q, %d changes end in\n%s", warning, m.made, body)
		}
	}
}

// editedMember has one change of its policy in the audit log.
type editedMember struct{ warningMember }

func (*editedMember) Changes(context.Context) ([]admin.ChangeRecord, error) {
	change := admin.FieldChange{Field: admin.FieldPolicy, Before: "staff reach nas\n", After: "guests reach nas\n"}
	network := admin.ChangedObject{Kind: admin.ObjectNetwork, Network: home, Fields: []admin.FieldChange{change}}
	details := &admin.ChangeDetails{Objects: []admin.ChangedObject{network}}
	return []admin.ChangeRecord{{By: "ann", What: "change network " + home.String(), Details: details}}, nil
}

func TestGoingBackIsAlwaysPreviewed(t *testing.T) {
	m := &editedMember{warningMember{name: "home", effect: admin.Effect{Text: "good to know", Minor: true}}}
	web, logins := serve(t, m)
	c, network := browser(t, web, logins, admin.ConsoleNetworks), web.URL+"/networks/"+home.String()
	_, body := ask(t, c, http.MethodGet, network+"/history", nil)
	if !strings.Contains(body, "<del>staff reach nas</del>") || !strings.Contains(body, "<ins>guests reach nas</ins>") {
		t.Errorf("the changed lines are not marked:\n%s", body)
	}
	form := url.Values{"do": {"save"}}
	for _, field := range hiddenField.FindAllStringSubmatch(body, -1) {
		form.Add(field[1], html.UnescapeString(field[2]))
	}
	_, body = ask(t, c, http.MethodPost, network+"/rules", form)
	if m.made != 0 || !strings.Contains(heldForm.FindString(body), `name="rules" value="staff reach nas`) {
		t.Errorf("%d changes, and the page\n%s", m.made, body)
	}
}

func TestFoldedProblemNamesItsDevices(t *testing.T) {
	b := banner{Problem: problem.DeviceOffline.New(home.String(), "offline in network home: nas")}
	if got := b.Brief(); got != "Offline in network home: nas" {
		t.Errorf("got %q", got)
	}
}

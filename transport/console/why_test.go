package console

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func (m *member) Why(_ context.Context, q *admin.WhyQuery) (*admin.Diagnosis, error) {
	if q.To == "nobody" {
		return nil, &admin.Error{Status: http.StatusNotFound, Why: "no device is called nobody " + m.name}
	}
	checks := []admin.WhyCheck{{What: "rules", Result: admin.CheckFailed, Detail: m.name}}
	return &admin.Diagnosis{Cause: admin.CauseRule, Finding: "dropped " + m.name, Hint: m.name, Command: m.name, Checks: checks}, nil
}

// TestWhy: a viewer gets the cause with the page that removes it, a mistake keeps the form, and names stay text.
func TestWhy(t *testing.T) {
	m := &member{}
	web, l := serve(t, m)
	c := browser(t, web, l, admin.ConsoleLook)
	for _, m.name = range hostile {
		for to, want := range map[string]string{"printer": `/rules">Open the policy`, "nobody": "no device is called nobody"} {
			query := url.Values{"from": {m.name}, "to": {to}}.Encode()
			status, body := ask(t, c, http.MethodGet, web.URL+example(networkWhy())+"?"+query, nil)
			if admin.CheckValue(m.name, nil) != nil {
				if status != http.StatusBadRequest {
					t.Errorf("%.20q passes the gate: %d", m.name, status)
				}
			} else if status != http.StatusOK || !strings.Contains(body, want) || !strings.Contains(body, `value="`+to+`"`) {
				t.Errorf("%s: %d\n%s", query, status, body)
			}
			if strings.Contains(body, "<script>alert") || strings.Contains(body, `" onmouseover="alert`) {
				t.Errorf("%.20q is not escaped", m.name)
			}
		}
	}
}

func (m *member) Enforcement(context.Context, *admin.EnforcementQuery) (*admin.Enforcement, error) {
	if m.unreached == "" {
		return &admin.Enforcement{Settled: true, Holds: true}, nil
	}
	devices := []admin.UnreachedDevice{{Name: m.unreached, Lacks: admin.LacksRevocation}}
	return &admin.Enforcement{Settled: true, Online: 3, Unreached: 1, Devices: devices}, nil
}

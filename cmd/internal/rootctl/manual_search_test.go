package rootctl

import (
	"strings"
	"testing"
)

// firstResult returns the first row that rootctl help prints for some words: the page, and the heading of the section.
func firstResult(t *testing.T, words string) (page, heading string) {
	t.Helper()
	code, out, errs := call(t, append([]string{"help"}, strings.Fields(words)...)...)
	rows := strings.Split(out, "\n")
	if code != exitOK || len(rows) < 2 || !strings.HasPrefix(rows[0], "PAGE") {
		t.Errorf("help %s lists no sections: exit code %d\n%s%s", words, code, out, errs)
		return "", ""
	}
	page, heading, _ = strings.Cut(rows[1], " ")
	return page, strings.TrimSpace(heading)
}

// TestHelpFindsTheWordsOfTheField searches for terms as the manuals of Tailscale and NetBird write them.
func TestHelpFindsTheWordsOfTheField(t *testing.T) {
	for words, want := range map[string]string{
		// Tailscale
		"ACLs":            "policy",
		"admin console":   "console",
		"auth keys":       "invitations",
		"DERP":            "ports",
		"ephemeral nodes": "invitations",
		"exit nodes":      "gateways",
		"key expiry":      "sign-in",
		"MagicDNS":        "services",
		"NAT traversal":   "ports",
		"split DNS":       "services",
		"subnet routers":  "gateways",
		"tags":            "policy",

		// NetBird
		"access control":              "policy",
		"audit events":                "security",
		"custom domains":              "portal",
		"custom zones":                "services",
		"Docker":                      "containers",
		"Entra ID":                    "sign-in",
		"firewalls":                   "ports",
		"Grafana":                     "monitoring",
		"high availability":           "servers",
		"Keycloak":                    "sign-in",
		"Kubernetes":                  "containers",
		"masquerade":                  "gateways",
		"multi-factor authentication": "sign-in",
		"overlapping routes":          "gateways",
		"public API":                  "admin-api",
		"relayed connections":         "ports",
		"reverse proxy":               "portal",
		"routing peers":               "gateways",
		"session expiration":          "sign-in",
		"setup keys":                  "invitations",
		"single sign-on":              "sign-in",
		"site-to-site":                "gateways",
		"user roles":                  "admin-api",

		// other words of the field
		"device approval": "networks",
		"OIDC":            "sign-in",
		"point-in-time":   "disaster-recovery",
		"symmetric NAT":   "ports",
		"uninstall":       "install",
	} {
		if page, heading := firstResult(t, words); page != want {
			t.Errorf("help %s leads to %s (%s), want %s", words, page, heading, want)
		}
	}
}

func TestHelpSaysWhatRootdDoesNotDo(t *testing.T) {
	for _, words := range []string{
		"Funnel", "MDM", "posture checks", "SCIM", "Taildrop", "Tailnet Lock", "tailscale cert", "Terraform provider",
	} {
		if page, heading := firstResult(t, words); heading != "What rootd does not do" {
			t.Errorf("help %s leads to %s (%s)", words, page, heading)
		}
	}
}

func TestPagesHaveNamesOfTheirOwn(t *testing.T) {
	all, err := pages()
	if err != nil {
		t.Fatal(err)
	}
	exists := map[string]bool{}
	for _, p := range all {
		if exists[p.name] {
			t.Errorf("two pages are called %s: add one to internalNames", p.name)
		}
		exists[p.name] = true
	}
	for term, name := range pageOfTerm {
		if !exists[name] {
			t.Errorf("the index leads %q to the page %s, which does not exist", term, name)
		}
	}
}

func TestSearchPages(t *testing.T) {
	pages := []page{{name: "a", text: "# A\nred [fish](blue.md)\n```sh\n# a comment\n```\n## Red `Fish`\ngreen\n"}}
	for words, want := range map[string]string{"FISH red": "Red Fish,A,", "comment": "A,", "blue": "", "comment green": ""} {
		got := ""
		for _, s := range searchPages(pages, strings.Fields(words)) {
			got += s.heading + ","
		}
		if got != want {
			t.Errorf("%q finds %q, want %q", words, got, want)
		}
	}
}

func TestPlainTextNamesLinkedPages(t *testing.T) {
	var out strings.Builder
	text := "[Remove it](members.md#remove), see [members](members.md), [below](#x), " +
		"[Raft's faults](internals/raft.md), [age](https://a.org/b.md)\n"
	const want = "Remove it (see members), see members, below, Raft's faults (see raft), age\n"
	if err := plainText(&out, text); err != nil || out.String() != want {
		t.Errorf("got %q, %v", out.String(), err)
	}
}

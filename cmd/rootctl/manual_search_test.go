package main

import (
	"strings"
	"testing"
)

// TestHelpFindsTheWordsOfTheField also keeps these words in the manual.
func TestHelpFindsTheWordsOfTheField(t *testing.T) {
	for words, want := range map[string]string{
		"OIDC":              "sign-in",
		"keycloak":          "sign-in",
		"point-in-time":     "disaster-recovery",
		"high availability": "members",
		"uninstall":         "install",
		"reverse proxy":     "portal",
		"exit node":         "gateways",
		"ACL":               "policy",
		"firewall":          "ports",
	} {
		code, out, errs := call(t, append([]string{"help"}, strings.Fields(words)...)...)
		if code != exitOK || !strings.Contains(out, "\n"+want+" ") {
			t.Errorf("help %s does not list the page %s: exit code %d\n%s%s", words, want, code, out, errs)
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

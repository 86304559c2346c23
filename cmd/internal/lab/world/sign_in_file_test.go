package world

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// TestSignInRulesInNetworkFiles begins at feature level 4, with a provider, and a network that lets example.net sign in.
func TestSignInRulesInNetworkFiles(t *testing.T) {
	t.Parallel()
	unpackRelease(t, dataOfLevel4).startAfter(t, time.Minute, func(h *host) {
		w, c := h.w, h.adminClient()
		defer c.Close()
		status, err := c.SignInStatus(w.Context())
		if err != nil || len(status.Networks) != 1 {
			w.Fatalf("sign-in: %+v, %v; want one network", status, err)
		}
		export := func() string {
			exported, err := c.ExportNetwork(w.Context(), status.Networks[0].Network)
			if err != nil {
				w.Fatal(err)
			}
			return exported.File
		}

		bare := export()
		if strings.Contains(bare, "[sign_in]") {
			w.Fatalf("the previous release cannot read this file:\n%s", bare)
		}
		_, err = c.ApplyNetwork(w.Context(), &admin.NetworkFile{File: []byte(bare + "\n[sign_in]\nanybody = true\n")})
		if err == nil || !strings.Contains(err.Error(), "needs feature level 5") {
			w.Errorf("a rule in a file at feature level 4: %v, want a refusal", err)
		}
		h.mustPropose(&fsm.Set{Key: "feature_level", Value: fmt.Sprint(fsm.RecordsLevel)})

		withTable := func(keys string) string { return bare + "\n[sign_in]\n" + keys + "\n" }
		for _, step := range []struct {
			name, file  string
			differences int
			refusal     string
			domains     []string // afterwards
		}{
			{name: "an export", file: export(), domains: []string{"example.net"}},
			{name: "a file from before the upgrade", file: bare, domains: []string{"example.net"}},
			{name: "another domain", file: withTable(`domains = ["@Example.ORG "]`), differences: 1, domains: []string{"example.org"}},
			{name: "the same again", file: withTable(`domains = ["@Example.ORG "]`), domains: []string{"example.org"}},
			{name: "a misspelled key", file: withTable(`domain = ["example.com"]`), refusal: "domain", domains: []string{"example.org"}},
			{name: "a wrong type", file: withTable(`domains = 7`), refusal: "domains", domains: []string{"example.org"}},
			{name: "no domain", file: withTable(`domains = ["a b"]`), refusal: "not a domain", domains: []string{"example.org"}},
			{name: "an empty table", file: withTable(""), differences: 1},
		} {
			applied, err := c.ApplyNetwork(w.Context(), &admin.NetworkFile{File: []byte(step.file), Prune: true})
			switch {
			case step.refusal != "":
				if err == nil || !strings.Contains(err.Error(), step.refusal) {
					w.Errorf("%s: %v, want a refusal with %q", step.name, err, step.refusal)
				}
			case err != nil || len(applied.Differences) != step.differences:
				w.Errorf("%s: %+v, %v; want %d differences", step.name, applied, err, step.differences)
			}
			now, err := c.SignInStatus(w.Context())
			if err != nil {
				w.Fatal(err)
			}
			var domains []string
			for _, rule := range now.Networks {
				domains = append(domains, rule.Domains...)
			}
			if !slices.Equal(domains, step.domains) {
				w.Errorf("%s: the domains are %q, want %q", step.name, domains, step.domains)
			}
			if file := export(); len(domains) > 0 && !strings.Contains(file, domains[0]) {
				w.Errorf("%s: the export lacks %s:\n%s", step.name, domains[0], file)
			}
		}
	})
}

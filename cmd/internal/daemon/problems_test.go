package daemon

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/problem"
)

// TestProblemsDocument compares docs/problems.md with the declarations; UPDATE_DOCS=1 rewrites it.
func TestProblemsDocument(t *testing.T) {
	const path, marker = "../../../docs/problems.md", "<!-- generated from the declarations in transport/problem -->\n"
	var b strings.Builder
	b.WriteString("| code | severity | problem | what to do |\n|---|---|---|---|\n")
	for _, k := range problem.Kinds() {
		fmt.Fprintf(&b, "| `%s` | %s | [%s](%s) | %s |\n", k.Code, k.Severity, k.Title, k.Page, k.Fix)
	}
	compareFile(t, path, marker, b.String())
}

// The alert RootdProblem leaves out the codes that have an alert of their own. A misspelled one would fire both.
func TestAlertsNameDeclaredCodes(t *testing.T) {
	rules, err := os.ReadFile("../../../scripts/monitoring/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	patterns := regexp.MustCompile(`code!~"([^"]+)"`).FindAllStringSubmatch(string(rules), -1)
	if len(patterns) == 0 {
		t.Fatal("no alert selects problems by their code")
	}
	for _, pattern := range patterns {
		for code := range strings.SplitSeq(pattern[1], "|") {
			if !slices.ContainsFunc(problem.Kinds(), func(k *problem.Kind) bool { return k.Code == code }) {
				t.Errorf("alerts.yml names the code %s, which is not declared", code)
			}
		}
	}
}

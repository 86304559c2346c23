package daemon

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

func TestPromisedSettings(t *testing.T) {
	var present []string
	for _, s := range allSettings() {
		present = append(present, "rootd.toml "+s.Key)
	}
	for _, s := range fsm.SettingKeys() {
		present = append(present, "cluster "+s.Key)
	}
	testenv.CheckPromises(t, "settings", present, nil)
}

func TestPromisedMetrics(t *testing.T) {
	var present []string
	for _, d := range metricDefs() {
		present = append(present, "rootd_"+d.name)
		for _, label := range d.labels {
			present = append(present, fmt.Sprintf("rootd_%s{%s}", d.name, label))
		}
	}
	testenv.CheckPromises(t, "metrics", present, nil)
}

func TestPromisedRoutes(t *testing.T) {
	var present []string
	variable := regexp.MustCompile(`\{\w+`) // callers do not see its name
	for _, r := range admin.Routes() {
		present = append(present, r.Method+" "+variable.ReplaceAllString(r.Path, "{"))
	}
	testenv.CheckPromises(t, "routes", present, nil)
}

// Operators route alerts by their severity, so one that falls pages nobody. A problem is an alert, too, through RootdProblem.
func TestPromisedAlerts(t *testing.T) {
	rules, err := os.ReadFile("../../../scripts/monitoring/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	var present []string
	for _, rule := range strings.Split(string(rules), "- alert: ")[1:] {
		promise, _, _ := strings.Cut(rule, "\n")
		if m := regexp.MustCompile(`labels: \{severity: (\w+)\}`).FindStringSubmatch(rule); m != nil {
			promise += " " + m[1]
		}
		present = append(present, promise)
	}
	for _, k := range problem.Kinds() {
		present = append(present, fmt.Sprint(k.Code, " ", k.Severity))
	}
	testenv.CheckPromises(t, "alerts", present, func(promise string) bool {
		name, promised, _ := strings.Cut(promise, " ")
		return slices.ContainsFunc(present, func(alert string) bool {
			severity, isIt := strings.CutPrefix(alert, name+" ")
			return isIt && isAtLeast(severity, promised)
		})
	})
}

package rootctl

import (
	"strings"
	"testing"
	"time"
)

func TestHintsForCommands(t *testing.T) {
	for line, want := range map[string]string{
		"invite home":                   "did you mean rootctl network invite?",
		"invite home --note x":          "did you mean rootctl network invite?",
		"device authorize home 8a":      "did you mean rootctl network device authorize?",
		"network authorize home 8a":     "did you mean rootctl network device authorize?",
		"policy set home home.policy":   "did you mean rootctl network policy set?",
		"networks":                      "did you mean rootctl network?",
		"network status":                "did you mean rootctl status?",
		"finalize":                      "did you mean rootctl upgrade finalize?",
		"device show home laptop":       "for the devices of a network: rootctl network device show",
		"network lst":                   "did you mean rootctl network list?",
		"network device list home --no": "rootctl network device list --help",
		"--version":                     "rootctl ",
	} {
		var output strings.Builder
		e := &env{stdin: strings.NewReader(""), stdout: &output, stderr: &output, getenv: func(string) string { return "" }, now: time.Now}
		code := run(t.Context(), e, strings.Fields(line))
		if !strings.Contains(output.String(), want) || (code == exitOK) != (line == "--version") {
			t.Errorf("%s: exit code %d\n%swant %q", line, code, &output, want)
		}
	}
}

func TestStartHint(t *testing.T) {
	if got := startHint("bob", true); !strings.Contains(got, "sudo systemctl start rootd@bob;") {
		t.Errorf("a stopped service: %s", got)
	}
	if got := startHint("", false); strings.Contains(got, "systemctl") || !strings.Contains(got, "rootctl init") {
		t.Errorf("a machine without data: %s", got)
	}
}

package systemd

import (
	"os"
	"strings"
	"testing"
)

func TestTemplateIsShipped(t *testing.T) {
	const path = "../../../../scripts/rootd@.service"
	if os.Getenv("UPDATE_DOCS") != "" {
		if err := os.WriteFile(path, []byte(Template()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if file, err := os.ReadFile(path); err != nil || string(file) != Template() {
		t.Errorf("%s is not what rootd.service gives (UPDATE_DOCS=1 updates it): %v", path, err)
	}
	if text := Template(); strings.Contains(text, "rootd.toml") || !strings.Contains(text, "StateDirectory=rootd-%i ") {
		t.Errorf("an instance shares files with the usual service:\n%s", text)
	}
}

func TestNamesOfInstances(t *testing.T) {
	for name, good := range map[Instance]bool{"": true, "bob": true, "b2": true, "Bob": false, "../x": false, "backups": false, "rootd": false} {
		if err := name.Check(); (err == nil) != good {
			t.Errorf("%q: %v", name, err)
		}
	}
}

func TestWordsStayText(t *testing.T) {
	if got, want := commandLine([]string{"/a b", `50%"$HOME\`}), `"/a b" "50%%\"$$HOME\\"`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

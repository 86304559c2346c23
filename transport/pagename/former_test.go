package pagename

import (
	"io/fs"
	"testing"

	"github.com/rootd/rootd/docs"
)

func TestFormerPagesLeadToPages(t *testing.T) {
	for former := range formerPages {
		if _, err := fs.Stat(docs.Pages, Current(former)); err != nil {
			t.Errorf("%s: %v", former, err)
		}
	}
}

func TestCurrent(t *testing.T) {
	for file, want := range map[string]string{
		"ports.md":              "ports.md",
		"upstream.md":           "upstream.md",
		"internals/steering.md": "internals/steering.md",
		"internals/upstream.md": "internals/protocol.md",
		"internals/pacing.md":   "internals/reachability.md",
		"pacing.md":             "internals/reachability.md",
	} {
		if got := Current(file); got != want {
			t.Errorf("%s leads to %s, want %s", file, got, want)
		}
	}
}

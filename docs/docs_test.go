package docs

import (
	"io/fs"
	"testing"
)

func TestFormerPagesLeadToPages(t *testing.T) {
	for former := range formerPages {
		if _, err := fs.Stat(Pages, Current(former)); err != nil {
			t.Errorf("%s: %v", former, err)
		}
	}
	if got := Current("ports.md"); got != "ports.md" {
		t.Errorf("the page ports.md leads to %s", got)
	}
}

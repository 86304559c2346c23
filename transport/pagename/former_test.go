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
	if got := Current("ports.md"); got != "ports.md" {
		t.Errorf("the page ports.md leads to %s", got)
	}
}

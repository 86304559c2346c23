package build

import (
	"runtime/debug"
	"testing"
)

func TestVersion(t *testing.T) {
	checkout := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}}
	for _, c := range []struct {
		linked, module string
		settings       []debug.BuildSetting
		want           string
	}{
		{"v0.4.0", "v0.3.9", nil, "0.4.0"},
		{"", "v0.4.0", nil, "0.4.0"}, // go install MODULE@v0.4.0
		{"", "v0.0.0-20261221121416-0123456789ab", nil, "0.0.0-20261221121416-0123456789ab"},
		{"", "v0.0.0-20261221121416-0123456789ab+dirty", checkout, "devel"}, // go build: the commit is reported separately
		{"", "(devel)", nil, "devel"},
		{"", "", nil, "devel"},
	} {
		recorded := debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}
		if got := describe(c.linked, &recorded).Version; got != c.want {
			t.Errorf("linked %q, module %q: version %q, want %q", c.linked, c.module, got, c.want)
		}
	}
}

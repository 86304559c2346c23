package daemon

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
)

func TestCheckReadsTheGeoDatabase(t *testing.T) {
	for file, want := range map[string]struct {
		code int
		text string
	}{
		"GeoLite2-City-Test.mmdb":       {exitOK, "configuration is good"},
		"missing.mmdb":                  {exitOK, "does not exist"},
		"bad-invalid-bytes-length.mmdb": {exitUsage, "not a database of positions"},
	} {
		var out strings.Builder
		args := []string{"-check", "-data-dir", t.TempDir(), "-geo-database", "../../../geo/mmdb/testdata/" + file}
		if code := mainExit(t.Context(), new(handover.Process), args, &out, &out); code != want.code || !strings.Contains(out.String(), want.text) {
			t.Errorf("-check with %s: exit code %d, want %d and %q:\n%s", file, code, want.code, want.text, &out)
		}
	}
}

package rootctl

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestInitRefusesUnsetClock(t *testing.T) {
	var out strings.Builder
	dir, boot := t.TempDir(), func() time.Time { return time.Unix(60, 0) }
	e := &env{stdin: strings.NewReader(""), stdout: &out, stderr: &out, getenv: func(string) string { return "" }, now: boot}
	code := run(t.Context(), e, []string{"init", "--endpoint", "192.0.2.1:9993", "--data-dir", dir})
	files, err := os.ReadDir(dir)
	if code != 1 || !strings.Contains(out.String(), "clock of this machine shows 1970") || len(files) > 0 || err != nil {
		t.Errorf("init in 1970: exit code %d, %d files (%v), output %q; want a refusal that writes nothing", code, len(files), err, &out)
	}
}

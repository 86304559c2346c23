package replica

import (
	"log/slog"
	"strings"
	"testing"
)

func TestRestartOfAnotherMemberIsNoError(t *testing.T) {
	for message, want := range map[string]string{"failed to heartbeat to": "level=WARN", "failed to commit logs": "level=ERROR"} {
		var out strings.Builder
		newHCLog(slog.New(slog.NewTextHandler(&out, nil))).Error(message)
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s, want %s", out.String(), want)
		}
	}
}

package layout_test

import (
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// TestOneParserOfDurations keeps Go's parser, which has no days, out of the flags, settings and files of rootd and rootctl.
func TestOneParserOfDurations(t *testing.T) {
	allowed := []string{
		"transport/human/duration.go",
		"fsm/settings.go", // for the entries of the log, which all versions must read in the same way
	}
	load().calls(func(file, of, name string, at token.Position, args []ast.Expr) {
		isTool := strings.HasPrefix(file, "cmd/internal/lab/") || strings.HasPrefix(file, "scripts/")
		if isTool || strings.HasSuffix(file, "_test.go") || slices.Contains(allowed, file) {
			return
		}
		isParser := of == "time" && name == "ParseDuration"
		isFlag := strings.HasPrefix(name, "Duration") && len(args) >= 3
		if isParser || isFlag {
			t.Errorf("%s: %s takes no days: use human.ParseDuration, or durationVar in rootctl", at, name)
		}
	})
}

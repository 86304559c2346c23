package testenv

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-cmp/cmp"
)

// CheckTable fails the test if a table of the manual differs from rows, of which the first is the header. The table follows the line
// "<!-- generated from SOURCE -->" of a page in docs. With UPDATE_DOCS=1, it is written instead.
func CheckTable(t TB, page, source string, rows [][]string) {
	t.Helper()
	top, err := moduleDir()
	if err != nil {
		t.Fatalf("cannot find the manual: %v", err)
		return
	}
	path, marker := filepath.Join(top, "docs", page), "<!-- generated from "+source+" -->\n"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("cannot read the manual: %v", err)
		return
	}
	head, rest, hasMarker := strings.Cut(string(text), marker)
	table, tail, _ := strings.Cut(rest, "\n\n")
	want := markdownTable(rows)
	switch {
	case !hasMarker:
		t.Fatalf("docs/%s lacks the line %s", page, marker)
	case table == want: // it is up to date
	case os.Getenv("UPDATE_DOCS") == "":
		t.Fatalf("docs/%s is out of date: run this test with UPDATE_DOCS=1\n%s", page, cmp.Diff(table, want))
	default:
		if err := os.WriteFile(path, []byte(head+marker+want+"\n\n"+tail), 0o644); err != nil {
			t.Fatalf("cannot update the manual: %v", err)
		}
	}
}

func markdownTable(rows [][]string) string {
	var lines []string
	for i, cells := range rows {
		lines = append(lines, strings.ReplaceAll("| "+strings.Join(cells, " | ")+" |", "|  |", "| |"))
		if i == 0 {
			lines = append(lines, strings.Repeat("|---", len(cells))+"|")
		}
	}
	return strings.Join(lines, "\n")
}

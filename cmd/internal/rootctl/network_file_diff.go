package rootctl

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/rootd/rootd/transport/admin"
)

// showDifferences writes what a file changes to w. Warnings, and what the file does not name, go to standard error.
func (e *env) showDifferences(w io.Writer, a *admin.AppliedNetwork) {
	out := bufio.NewWriter(w)
	signs := map[string]string{admin.ActionAdd: "+", admin.ActionChange: "~", admin.ActionRemove: "-"}
	for _, d := range a.Differences {
		fmt.Fprintln(out, strings.TrimSpace(strings.Join([]string{signs[d.Action], d.Kind, d.ID, d.Name}, " ")))
		for _, s := range d.Settings {
			if d.Action != admin.ActionAdd || s.Key != "name" {
				fmt.Fprintf(out, "    %s:%s\n", s.Key, settingChange(s, d.Action == admin.ActionAdd))
			}
		}
	}
	_ = out.Flush() // see printf
	if kept := notInFileText(&a.NotInFile); kept != "" {
		e.note("not in the file, and kept without --prune: %s", kept)
	}
	e.printEffects(a.Effects)
}

// settingChange shows short values beside their key, and long ones as the lines that differ.
func settingChange(s admin.SettingDifference, added bool) string {
	const shortValue = 100
	from, to := valueLines(s.From), valueLines(s.To)
	if added {
		from = nil
	}
	was, is := orDash(strings.Join(from, ", ")), orDash(strings.Join(to, ", "))
	_, isList := s.To.([]any)
	if long := len(from) > 1 || len(to) > 1; s.Key == "rules" || long && (!isList || len(was)+len(is) > shortValue) {
		return "\n      " + strings.Join(lineDifferences(from, to), "\n      ")
	}
	if added {
		return " " + is
	}
	return " " + was + " -> " + is
}

// valueLines returns the items of a list, or the lines of a text. They cannot move the cursor of a terminal.
func valueLines(v any) (lines []string) {
	items, isList := v.([]any)
	if !isList {
		items = []any{v}
	}
	for _, item := range items {
		if number, ok := item.(float64); ok { // from JSON
			item = int64(number)
		}
		lines = append(lines, strings.Split(strings.TrimSuffix(fmt.Sprint(item), "\n"), "\n")...)
	}
	return lines
}

// lineDifferences returns a unified diff without its headers.
func lineDifferences(from, to []string) []string {
	text := func(lines []string) []byte {
		return []byte(strings.Join(append(slices.Clip(lines), ""), "\n"))
	}
	const headerLines = 4
	lines := strings.Split(strings.TrimSuffix(string(diff.Diff("", text(from), "", text(to))), "\n"), "\n")
	lines = lines[min(headerLines, len(lines)):]
	for i, line := range lines {
		if lines[i] = strings.TrimRight(line[:1]+" "+line[1:], " "); strings.HasPrefix(line, "@@") {
			lines[i] = "  ..."
		}
	}
	return lines
}

func notInFileText(k *admin.NotInFile) string {
	parts := slices.Clone(k.Settings)
	for _, name := range k.Services {
		parts = append(parts, "service "+name)
	}
	if k.Records > 0 {
		parts = append(parts, plural(k.Records, "record", "records"))
	}
	if k.Devices > 0 {
		parts = append(parts, plural(k.Devices, "device", "devices"))
	}
	if k.DeviceSettings > 0 {
		parts = append(parts, "settings of "+plural(k.DeviceSettings, "device", "devices"))
	}
	return strings.Join(parts, ", ")
}

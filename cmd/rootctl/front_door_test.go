package main

import (
	"strings"
	"testing"
)

func TestHelpBeginsWithDailyWork(t *testing.T) {
	_, help, _ := call(t, "--help")
	_, commands, _ := strings.Cut(help, "[command]\n\n")
	first, _, _ := strings.Cut(commands, "\n\n")
	if !strings.HasPrefix(first, "Daily work:") || strings.Count(first, "\n") > 12 || !strings.Contains(first, "\n  network ") {
		t.Errorf("the first group of commands is\n%s", first)
	}
}

func TestRenamedFlags(t *testing.T) {
	for _, r := range renamedFlags {
		_, help, _ := call(t, append(strings.Fields(r.command), "--help")...)
		_, flags, _ := strings.Cut(help, "\nFlags:")
		if !strings.Contains(flags, " --"+r.name+" ") || strings.Contains(flags, " --"+r.former+" ") {
			t.Errorf("%s lists these flags:%s", r.command, flags)
		}
		for _, name := range []string{r.name, r.former} {
			c, _, err := newRoot(&env{getenv: func(string) string { return "" }}).Find(strings.Fields(r.command))
			if err != nil {
				t.Fatal(err)
			}
			given := map[string]string{"ttl": "7d", "dry-run": "true"}[r.name]
			before := c.Flag(r.former).Value.String()
			if err := c.ParseFlags([]string{"--" + name + "=" + given}); err != nil || c.Flag(r.former).Value.String() == before {
				t.Errorf("%s --%s=%s has no effect: %v", r.command, name, given, err)
			}
		}
	}
}

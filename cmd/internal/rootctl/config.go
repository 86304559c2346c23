package rootctl

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
)

func newConfig(e *env) *cobra.Command {
	return group("config", "Read and change cluster-wide settings",
		"Cluster-wide settings are stored in the log and apply to all servers. Settings of one machine are in its rootd.toml.",
		newConfigList(e), newConfigGet(e), newConfigSet(e), newConfigEdit(e), newConfigHistory(e))
}

func newConfigList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List all settings with their values and meanings",
		Example: "  rootctl config list\n  rootctl config list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := e.rootd().Settings(cmd.Context())
			return e.print(list, err, func() {
				for s, row := range rows(e, list, "KEY", "VALUE", "DEFAULT", "MEANING") {
					row(s.Key, s.Value, s.Default, s.Help)
				}
			})
		},
	}
}

func newConfigGet(e *env) *cobra.Command {
	return &cobra.Command{
		Use:               "get KEY",
		Short:             "Print the value of one setting",
		Example:           "  rootctl config get voters\n  rootctl config get voters -o json",
		ValidArgsFunction: complete(e.settingKeys),
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := e.rootd().Settings(cmd.Context())
			if err != nil {
				return err
			}
			for _, s := range list {
				if s.Key == args[0] {
					return e.print(s, nil, func() { e.printf("%s\n", s.Value) })
				}
			}
			return &userError{what: "unknown setting " + args[0], hint: "see rootctl config list"}
		},
	}
}

func newConfigSet(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "set KEY VALUE",
		Short: "Change one setting for the whole cluster",
		Long: "set changes a setting for the whole cluster. It returns when a quorum has stored the change. A server that is down or " +
			"cut off follows when it is back. The value \"default\" restores the default.",
		Example:           "  rootctl config set voters 3\n  rootctl config set member_down_after 1m\n  rootctl config set voters default",
		ValidArgsFunction: complete(e.settingKeys),
		RunE: func(cmd *cobra.Command, args []string) error {
			value := strings.TrimSpace(args[1])
			if value == "" {
				return usageError("VALUE is empty; use \"default\" to restore the default")
			}
			if value == "default" {
				value = ""
			}
			s, err := e.rootd().SetSetting(cmd.Context(), args[0], value)
			return e.print(s, err, func() { e.printf("%s = %s\n", s.Key, s.Value) })
		},
	}
}

func (e *env) settingKeys(ctx context.Context, _ string) (out []string) {
	list, _ := e.rootd().Settings(ctx)
	for _, s := range list {
		out = append(out, s.Key+"\t"+s.Help)
	}
	return out
}

func newConfigEdit(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "edit",
		Short: "Edit all settings in a text editor",
		Long: "edit opens all settings as text in $VISUAL, $EDITOR or vi. A line that begins with # shows a default. Remove the # to set the value; add it to restore the default. " +
			"All changes are applied together or not at all. If they are refused, your text is kept in a file.",
		Example: "  rootctl config edit\n  EDITOR=nano rootctl config edit",
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := e.rootd().Settings(cmd.Context())
			if err != nil {
				return err
			}
			path, err := e.runEditor(cmd.Context(), settingsText(list))
			if err != nil {
				return err
			}
			b, err := safefs.ReadFile(path)
			if err != nil {
				return err
			}
			text, err := input.Text(b)
			if err != nil {
				return &userError{what: path, err: err, hint: "no setting was changed; " + input.Hint}
			}
			changes, err := e.applySettings(cmd.Context(), list, text)
			if err != nil {
				return &userError{err: err, hint: "nothing was changed; your text is in " + path}
			}
			_ = safefs.Remove(path) // a temporary file
			return e.print(changes, nil, func() {
				if len(changes) == 0 {
					e.note("nothing changed")
				}
				for _, c := range changes {
					e.printf("%s = %s (was %s)\n", c.Key, orDefault(c.New), orDefault(c.Old))
				}
			})
		},
	}
}

// settingsText formats all settings for a text editor.
func settingsText(list []admin.Setting) string {
	var b strings.Builder
	b.WriteString("# Settings of the cluster: KEY = VALUE. A line with # before the key is a default.\n" +
		"# Places of prefixes: geo/10.0.0.0/8 = 52.37,4.89,25 Amsterdam, NL\n")
	for _, s := range list {
		mark := "#"
		if s.Explicit {
			mark = ""
		}
		fmt.Fprintf(&b, "\n# %s\n%s%s = %s\n", s.Help, mark, s.Key, s.Value)
	}
	return b.String()
}

// parseSettings parses the edited result of [settingsText].
func parseSettings(text string) (map[string]string, error) {
	set := map[string]string{}
	lines := bufio.NewScanner(strings.NewReader(text))
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		switch _, twice := set[key]; {
		case !ok || key == "":
			return nil, fmt.Errorf("line %d: %q is not KEY = VALUE", n, line)
		case twice:
			return nil, fmt.Errorf("line %d: %s appears twice", n, key)
		case value == "":
			return nil, fmt.Errorf("line %d: %s has no value; put a # before it for the default", n, key)
		}
		set[key] = value
	}
	return set, lines.Err()
}

// applySettings changes the settings whose values in text differ from those in list.
func (e *env) applySettings(ctx context.Context, list []admin.Setting, text string) ([]admin.SettingChange, error) {
	set, err := parseSettings(text)
	if err != nil {
		return nil, err
	}
	var differ []admin.SettingValue
	for _, s := range list {
		value, ok := set[s.Key]
		if ok != s.Explicit || ok && value != s.Value {
			differ = append(differ, admin.SettingValue{Key: s.Key, Value: value})
		}
		delete(set, s.Key)
	}
	for key, value := range set {
		differ = append(differ, admin.SettingValue{Key: key, Value: value})
	}
	if len(differ) == 0 {
		return []admin.SettingChange{}, nil
	}
	return e.rootd().ChangeSettings(ctx, differ)
}

// runEditor opens a text in the operator's editor and returns the path of the edited file.
func (e *env) runEditor(ctx context.Context, text string) (string, error) {
	f, err := os.CreateTemp("", "rootctl-config-*.txt")
	if err != nil {
		return "", err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", err
	}
	editor := cmp.Or(e.getenv("VISUAL"), e.getenv("EDITOR"), "vi")
	c := exec.CommandContext(ctx, "sh", "-c", editor+` "$1"`, "sh", f.Name()) // an editor may have arguments
	c.Stdin, c.Stdout, c.Stderr = e.stdin, unescaped(e.stdout), unescaped(e.stderr)
	if err := c.Run(); err != nil {
		return "", &userError{what: "editor " + editor, err: err, hint: "nothing was changed; choose another editor with EDITOR"}
	}
	return f.Name(), nil
}

func newConfigHistory(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "history",
		Short:   "Show who changed which setting",
		Long:    "history prints the last 100 changes, newest first.",
		Example: "  rootctl config history\n  rootctl config history -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := e.rootd().SettingsHistory(cmd.Context())
			return e.print(list, err, func() {
				slices.Reverse(list)
				for c, row := range rows(e, list, "TIME", "BY", "KEY", "BEFORE", "AFTER") {
					row(stamp(c.Time), orDash(c.By), c.Key, orDefault(c.Old), orDefault(c.New))
				}
			})
		},
	}
}

func orDefault(value string) string { return cmp.Or(value, "default") }

package rootctl

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/host/systemd"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
)

// unknownCommand returns the error for arguments whose first one is not a command of a group.
func unknownCommand(group *cobra.Command, args []string) error {
	u := &userError{what: fmt.Sprintf("unknown command %q for %q", args[0], group.CommandPath()), usage: true}
	meant := findAtAnyLevel(group.Root(), strings.Fields(group.CommandPath())[1:], args)
	group.SuggestionsMinimumDistance = 2
	similar := group.SuggestionsFor(args[0])
	if meant == nil && len(similar) == 0 { // the group itself may be too much, as in "network status"
		meant = findAtAnyLevel(group.Root(), nil, args)
	}
	switch {
	case meant != nil:
		u.hint = "did you mean " + meant.CommandPath() + "?"
	case len(similar) > 0:
		u.hint = fmt.Sprintf("did you mean %s %s?", group.CommandPath(), similar[0])
	}
	return u
}

// findAtAnyLevel returns the command that a user has typed without some of the groups above it, or nil. groups are those that were typed,
// and args the words after them. It prefers the command that explains more words, and then the one about networks, which are daily work.
func findAtAnyLevel(root *cobra.Command, groups, args []string) *cobra.Command {
	all := visibleCommands(root)
	if network, _, err := root.Find([]string{"network"}); err == nil {
		all = append(visibleCommands(network), all...)
	}
	for count := min(len(args), 3); count > 0; count-- {
		words := slices.Concat(groups, args[:count])
		if i := slices.IndexFunc(all, func(c *cobra.Command) bool { return isNamedBy(c, words) }); i >= 0 {
			return all[i]
		}
	}
	return nil
}

// visibleCommands returns the commands below a group, level by level.
func visibleCommands(group *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{group}
	for i := 0; i < len(all); i++ {
		for _, c := range all[i].Commands() {
			if c.IsAvailableCommand() {
				all = append(all, c)
			}
		}
	}
	return all[1:]
}

// isNamedBy reports whether the last word names a command, and the others some of the groups above it, in their order.
func isNamedBy(c *cobra.Command, words []string) bool {
	isCalled := func(c *cobra.Command, word string) bool {
		return c.Name() == word || c.Name()+"s" == word || c.HasAlias(word) || slices.Contains(c.SuggestFor, word)
	}
	if !isCalled(c, words[len(words)-1]) {
		return false
	}
	for ; c != nil && len(words) > 0; c = c.Parent() {
		if isCalled(c, words[len(words)-1]) {
			words = words[:len(words)-1]
		}
	}
	return len(words) == 0
}

// flagError reports a wrong flag. After an unknown command, the flag probably belongs to the command that was meant.
func flagError(cmd *cobra.Command, err error) error {
	takesArguments := strings.Contains(cmd.Use, " ")
	if args := cmd.Flags().Args(); len(args) > 0 && cmd.HasAvailableSubCommands() && !takesArguments {
		return unknownCommand(cmd, args)
	}
	return &userError{err: err, usage: true}
}

// usageHint returns the hint for a wrong command line. The commands below "device" are easily confused with those for a network.
func usageHint(cmd *cobra.Command) string {
	hint := cmd.CommandPath() + " --help"
	words := strings.Fields(cmd.CommandPath())[1:]
	if len(words) < 2 || words[0] != "device" {
		return hint
	}
	if other, rest, err := cmd.Root().Find(append([]string{"network"}, words...)); err == nil && len(rest) == 0 {
		hint += "; for the devices of a network: " + other.CommandPath()
	}
	return hint
}

// serviceHint returns the hint for an error that says that the service of this machine is not running, or "".
func (e *env) serviceHint(err error) string {
	isService := e.address == "" && e.socket == "" && filepath.Clean(e.dataDir) == e.instance.DataDir()
	if !isService || !errors.Is(err, admin.ErrNotRunning) || !systemd.Booted() {
		return ""
	}
	_, missing := safefs.Stat(filepath.Join(e.dataDir, datadir.FileSecret))
	return startHint(e.instance, !errors.Is(missing, os.ErrNotExist))
}

// startHint says how to get a service running. Without a data directory, starting it would not help.
func startHint(service systemd.Instance, hasData bool) string {
	if !hasData {
		return "this machine has no root yet: create one with sudo rootctl init, or add the machine to a cluster with sudo rootctl join"
	}
	return fmt.Sprintf("rootd is not running: sudo systemctl start %s; if it stops again, see journalctl -u %[1]s", service.Unit())
}

package rootctl

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rootd/rootd/scripts/testenv"
)

func TestPromisedCommands(t *testing.T) {
	root := newRoot(&env{getenv: func(string) string { return "" }, now: time.Now})
	var present []string
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		present = append(present, c.CommandPath())
		for _, alias := range c.Aliases {
			present = append(present, c.Parent().CommandPath()+" "+alias)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			present = append(present, c.CommandPath()+" --"+f.Name)
			if f.Shorthand != "" {
				present = append(present, c.CommandPath()+" -"+f.Shorthand)
			}
		})
		for _, child := range c.Commands() {
			walk(child)
		}
	}
	walk(root)

	// A command may have become an alias, and a flag may have got another name or moved to a command above.
	testenv.CheckPromises(t, "commands", present, func(promise string) bool {
		path, flag, hasFlag := strings.Cut(promise, " -")
		c, rest, err := root.Find(strings.Fields(path)[1:])
		if err != nil || len(rest) > 0 {
			return false
		}
		if !hasFlag {
			return true
		}
		c.Flags().AddFlagSet(c.InheritedFlags())
		if name, isLong := strings.CutPrefix(flag, "-"); isLong {
			return c.Flags().Lookup(name) != nil
		}
		return c.Flags().ShorthandLookup(flag) != nil
	})
}

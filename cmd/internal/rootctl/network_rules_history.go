package rootctl

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

// rulesChange is a change of the policy or the rules of a network, in the output of -o json.
type rulesChange struct {
	ID string    `json:"id"`
	At time.Time `json:"at"`
	By string    `json:"by"`
	admin.FieldChange
}

func newRulesHistory(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "history NETWORK",
		Short: "List the changes of the policy or the rules of a network, the latest first",
		Long: "history lists the changes whose texts the audit log has. rootctl audit-log ID shows both texts of one. " +
			"To undo a change, set the text from before it again.",
		Example: "  rootctl network policy history home\n" +
			"  rootctl network policy show home --before 3f9a1c2e77b0 | rootctl network policy set home -",
		ValidArgsFunction: e.completeNetworks(),
		RunE: e.inNetwork(func(cmd *cobra.Command, n *admin.Network, _ []string) error {
			found, err := e.rootd().FindChanges(cmd.Context(), &admin.ChangeQuery{What: n.ID.String(), Limit: math.MaxInt32})
			history := []rulesChange{}
			for _, r := range found {
				if change := r.Details.RulesOf(n.ID); change != nil {
					history = append(history, rulesChange{r.ID, r.At, r.By, *change})
				}
			}
			return e.print(history, err, func() {
				if len(history) == 0 {
					e.note("the audit log has no earlier policy or rules of this network; it records them from feature level 6 on")
					return
				}
				for c, row := range rows(e, history, "ID", "TIME", "BY", "LINES BEFORE", "LINES AFTER") {
					row(c.ID, stamp(c.At), c.By, lineCount(c.Before), lineCount(c.After))
				}
			})
		}),
	}
}

func lineCount(text string) string {
	if text == "" {
		return "-"
	}
	return count(strings.Count(strings.TrimRight(text, "\n"), "\n") + 1)
}

// showEarlierRules prints the policy or the rules that a network had before or after a change. One of the two IDs is empty.
func (e *env) showEarlierRules(ctx context.Context, n *admin.Network, beforeID, afterID string) error {
	r, err := e.findChange(ctx, cmp.Or(beforeID, afterID))
	if err != nil {
		return err
	}
	change := cmp.Or(r.Details.RulesOf(n.ID), &admin.FieldChange{})
	text := change.After
	if beforeID != "" {
		text = change.Before
	}
	if text == "" {
		return &userError{
			what: fmt.Sprintf("the record of change %s does not have that policy or those rules of network %s", r.ID, nameOf(n)),
			hint: "rootctl network policy history " + n.ID.String() + " lists the changes that have them",
		}
	}
	return e.print(map[string]string{"text": text}, nil, func() { e.printf("%s\n", strings.TrimRight(text, "\n")) })
}

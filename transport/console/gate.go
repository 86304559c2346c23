package console

import (
	"fmt"
	"net/url"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
)

// check applies the limits of the admin API to a request that an action has built from a form. TestActionsPassTheGate finds an action
// that forgets it.
func (q *request) check(change any) error { return admin.CheckRequest(q.Context(), q.Source, change) }

// checkQuery applies the default limits of the admin API to searches, and to all other parameters of a URL.
func checkQuery(query url.Values) error {
	for name, values := range query {
		for _, text := range values {
			if err := admin.CheckValue(text, nil); err != nil {
				return badInput(fmt.Errorf("parameter %q: %w", input.Clip(name), err))
			}
		}
	}
	return nil
}

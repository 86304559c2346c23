package console

import (
	"errors"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

// devicesWithin is how long a form waits for the devices. A silent one is found out by then.
const devicesWithin = 7 * time.Second

// awaitDevices waits until the changes of an action hold, and adds the result to its message. If that takes long, the browser goes to the
// page that shows the progress.
func (q *request) awaitDevices(done string) string {
	source, ok := q.Source.(admin.Enforcer)
	if !ok {
		return done
	}
	began := time.Now()
	slices.Sort(q.changed)
	for _, id := range slices.Compact(q.changed) {
		state, err := admin.AwaitEnforcement(q.Context(), source, id, func(*admin.Enforcement) bool { return time.Since(began) < devicesWithin })
		switch {
		case errors.Is(err, admin.ErrNotFound):
			// It was deleted, and no device is left that lacks that.
		case err != nil:
			done = withWarnings(done, []string{"the devices were not checked: " + errorOf(err).Why})
		case !state.Settled:
			q.next = "/networks/" + id.String() + "/progress"
			done = withWarnings(done, []string{"it has not reached all devices yet"})
		case state.Holds && state.Online > 0:
			done = withWarnings(done+"; "+state.Summary(), state.Warnings())
		default:
			done = withWarnings(done, state.Warnings())
		}
	}
	return done
}

type progressData struct {
	networkData
	State *admin.Enforcement
}

// Done returns how many devices are no longer waited for.
func (d *progressData) Done() int { return d.State.Online - d.State.Waiting }

// networkProgress is the page that shows which devices have confirmed the changes of a network.
func networkProgress() *page {
	return &page{
		path: "/networks/{id}/progress", template: "progress.html", tab: "/networks", every: time.Second, show: showProgress,
		manual: "networks.md#when-a-change-holds",
	}
}

func showProgress(q *request) (any, error) {
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	source, err := optional[admin.Enforcer](q)
	if err != nil {
		return nil, err
	}
	state, err := source.Enforcement(q.Context(), &admin.EnforcementQuery{Network: n.ID})
	return &progressData{networkData{Network: n, Part: "progress"}, state}, err
}

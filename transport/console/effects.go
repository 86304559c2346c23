package console

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// reviewField is a hidden field of forms. If a form has it, a change that cuts devices off or cannot work waits for a confirmation.
const reviewField = "review"

// planField is a hidden field of a confirmation. The change is refused if it would now have other effects than the page has shown.
const planField = "confirmed-plan"

// heldChange is a change that waits for its confirmation.
type heldChange struct {
	Warnings []string
	Form     url.Values // sending it makes the change
}

// review returns the warnings of a change before it is made. Its error ends the action, and the page then shows the held change.
func (q *request) review(p *admin.Proposal) ([]string, error) {
	source, ok := q.Source.(admin.Previews)
	if !ok {
		return nil, nil
	}
	preview, err := source.PreviewChange(q.Context(), p)
	if err != nil {
		return nil, err
	}
	warnings := admin.Warnings(preview.Effects)
	if !q.PostForm.Has(reviewField) || !slices.ContainsFunc(preview.Effects, func(e admin.Effect) bool { return !e.Minor }) {
		return warnings, nil
	}
	q.held = &heldChange{Warnings: warnings, Form: maps.Clone(q.PostForm)}
	q.held.Form.Del(reviewField)
	if preview.Before != nil {
		q.held.Form.Set(planField, preview.Before.ID.String()+preview.Plan)
	}
	return nil, admin.Refuse("", "nothing was changed: "+strings.Join(warnings, "; "), "")
}

// confirmedPlan returns the plan that was confirmed for a network, or "". One form can change several networks.
func (q *request) confirmedPlan(id vl2.NetworkID) string {
	if plan, isForIt := strings.CutPrefix(q.PostForm.Get(planField), id.String()); isForIt {
		return plan
	}
	return ""
}

// saveChange changes a network, and returns the message for success with the warnings in the answer.
func (q *request) saveChange(c *admin.Change, done string) (string, error) {
	if err := q.check(c); err != nil {
		return "", err
	}
	if err := admin.PermitChange(q.Context(), q.Source, c); err != nil {
		return "", err
	}
	c.Plan = q.confirmedPlan(c.ID)
	if _, err := q.review(&admin.Proposal{Change: c}); err != nil {
		return "", err
	}
	n, err := q.ChangeNetwork(q.recordedAs("change network: "+c.Detail()), c)
	if err != nil || n == nil {
		return done, err
	}
	return withWarnings(done, n.Warnings), nil
}

// saveDevices is [request.saveChange] for devices. The warnings come from the review, because the answer lacks forgotten devices.
func (q *request) saveDevices(c *admin.DeviceChanges, done string) (string, error) {
	if err := q.check(c); err != nil {
		return "", err
	}
	c.Plan = q.confirmedPlan(c.Network)
	warnings, err := q.review(&admin.Proposal{Devices: c})
	if err != nil {
		return "", err
	}
	changed, err := q.ChangeDevices(q.recordedAs("change devices: "+c.Detail()), c)
	for i := range changed {
		for _, w := range changed[i].Warnings {
			if !slices.Contains(warnings, w) {
				warnings = append(warnings, w)
			}
		}
	}
	return withWarnings(done, warnings), err
}

const warningMark = ". Warning: "

func withWarnings(done string, warnings []string) string {
	return strings.Join(append([]string{done}, warnings...), warningMark)
}

// Warned reports whether the message about the last change has warnings.
func (v *view) Warned() bool { return strings.Contains(v.Done, warningMark) }

// flaws returns the settings of a network that cannot work.
func (q *request) flaws(n *admin.Network) ([]admin.Effect, error) {
	if source, ok := q.Source.(admin.Previews); ok {
		return source.NetworkFlaws(q.Context(), n.ID)
	}
	return nil, nil
}

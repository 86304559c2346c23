package rootctl

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// changeOptions belong to a command that changes a network or its devices.
type changeOptions struct {
	dryRun, yes, showDevices bool

	hint   string          // printed once, after the first warnings
	warned map[string]bool // a preview and the answer to the change have the same warnings

	networks []vl2.NetworkID // that were changed: see [env.restricting]
}

// errDryRun ends a command after its preview, with success.
const errDryRun = exitCode(exitOK)

// changing adds --dry-run and --yes to a command.
func (e *env) changing(c *cobra.Command) *cobra.Command {
	e.change = changeOptions{}
	c.Flags().BoolVar(&e.change.dryRun, "dry-run", false, "show the result and its effects on devices; change nothing")
	c.Flags().BoolVar(&e.change.yes, "yes", false, "skip the confirmation prompt")
	c.Flags().BoolVar(&e.change.showDevices, "show-devices", false, "list the devices that gain or lose access")
	return c
}

// changingBelow applies [env.changing] to the commands of a group that have one of the names.
func (e *env) changingBelow(group *cobra.Command, names ...string) *cobra.Command {
	for _, c := range group.Commands() {
		if slices.Contains(names, c.Name()) {
			e.changing(c)
		}
	}
	return group
}

// asks reports whether the operator can answer a question, and wants to.
func (e *env) asks() bool { return !e.change.yes && !e.change.dryRun && e.terminal() }

// confirmEffects prints the effects of a change. On a terminal it asks before a change that cuts devices off or cannot work.
func (e *env) confirmEffects(effects []admin.Effect) error {
	e.printEffects(effects)
	if e.asks() && slices.ContainsFunc(effects, func(x admin.Effect) bool { return !x.Minor }) {
		return e.confirm("Make this change?")
	}
	return nil
}

func (e *env) printWarnings(all []string) {
	if e.change.warned == nil {
		e.change.warned = map[string]bool{}
	}
	for _, w := range all {
		if !e.change.warned[w] {
			e.change.warned[w] = true
			e.note("warning: %s", w)
		}
	}
	if len(all) > 0 && e.change.hint != "" {
		e.note("hint: %s", e.change.hint)
		e.change.hint = ""
	}
}

// review comes before a change. With --dry-run it prints the result with show, and returns [errDryRun]. A script gets its warnings from
// the answer to the change, which saves a request. Only a preview has the words of a policy.
func (e *env) review(ctx context.Context, p *admin.Proposal, show func(*admin.ChangePreview)) error {
	setsPolicy := p.Change != nil && p.Change.Policy != ""
	if !e.change.dryRun && !e.asks() && !setsPolicy {
		return nil
	}
	preview, err := e.rootd().PreviewChange(ctx, p)
	switch {
	case errors.Is(err, admin.ErrNotFound) && !e.change.dryRun:
		return nil // an older rootd has no previews; if the network is missing, the change reports that
	case err != nil:
		return err
	case !e.change.dryRun:
		if p.Change != nil && e.asks() {
			p.Change.Plan = preview.Plan
		}
		return e.confirmEffects(preview.Effects)
	}
	return e.endDryRun(preview, func() { show(preview) })
}

// runNetworkCommand makes a change in one request, and prints its warnings. If the operator must confirm it first, that takes a second
// request. With --dry-run it prints the result with show, and returns [errDryRun].
func (e *env) runNetworkCommand(
	ctx context.Context, q *admin.NetworkCommand, show func(*admin.CommandResult),
) (*admin.CommandResult, error) {
	q.DryRun, q.Hold = e.change.dryRun, e.asks()
	r, err := e.rootd().RunNetworkCommand(ctx, q)
	switch {
	case err == nil:
	case q.Devices != nil && len(q.Devices.Named.Tags)+len(q.Devices.Named.Capabilities) > 0:
		return nil, err // scripts rely on exit code 1 for an unknown name after --tag or --capability
	default:
		return nil, orUsageError(err)
	}
	if q.Change != nil {
		e.change.hint = replacementHint(r.Before, q.Change)
	}
	if q.DryRun {
		return nil, e.endDryRun(r.Preview, func() { show(r) })
	}
	if r.Held {
		if err := e.confirmEffects(r.Preview.Effects); err != nil {
			return nil, err
		}
		if r, err = e.rootd().RunNetworkCommand(ctx, q.Confirmed(r)); err != nil {
			return nil, err
		}
	}
	if r.Preview != nil {
		e.printEffects(r.Preview.Effects)
	}
	e.printWarnings(warningsOf(r))
	if r.Before != nil {
		e.noteChanged(r.Before.ID)
	}
	return r, nil
}

// orUsageError marks the error for a tag or a capability that the network does not have.
func orUsageError(err error) error {
	if admin.IsUnknownItem(err) {
		return &userError{err: err, usage: true}
	}
	return err
}

func warningsOf(r *admin.CommandResult) (all []string) {
	if r.After != nil {
		all = append(all, r.After.Warnings...)
	}
	for i := range r.Devices {
		all = append(all, r.Devices[i].Warnings...)
	}
	return all
}

// endDryRun prints a preview with show, and returns [errDryRun].
func (e *env) endDryRun(preview *admin.ChangePreview, show func()) error {
	if err := e.print(preview, nil, show); err != nil {
		return err
	}
	e.printEffects(preview.Effects)
	if e.output != "json" {
		e.printf("Nothing was changed (--dry-run).\n")
	}
	return errDryRun
}

// sendNetworkChange changes a network after its review, and prints the warnings in the answer.
func (e *env) sendNetworkChange(ctx context.Context, c *admin.Change) (*admin.Network, error) {
	show := func(p *admin.ChangePreview) { e.printNetworkDiff(p.Before, p.After) }
	if err := e.review(ctx, &admin.Proposal{Change: c}, show); err != nil {
		return nil, err
	}
	n, err := e.rootd().ChangeNetwork(ctx, c)
	if err == nil {
		e.printWarnings(n.Warnings)
		e.noteChanged(n.ID)
	}
	return n, err
}

// printNetworkDiff prints a line for each difference, and reports whether there is one.
func (e *env) printNetworkDiff(before, after *admin.Network) (differs bool) {
	was, is := networkFields(before), networkFields(after)
	for i := range is {
		if was[i] != is[i] {
			e.printf("%s: %s -> %s\n", is[i][0], orDash(was[i][1]), orDash(is[i][1]))
			differs = true
		}
	}
	old, next := networkDetails(before), networkDetails(after)
	for _, line := range old {
		if !slices.Contains(next, line) {
			e.printf("- %s\n", line)
			differs = true
		}
	}
	for _, line := range next {
		if !slices.Contains(old, line) {
			e.printf("+ %s\n", line)
			differs = true
		}
	}
	switch {
	case after.Policy != "":
	case !reflect.DeepEqual(rulesOf(before), rulesOf(after)):
		e.printf("the rules, tags or capabilities differ\n")
		differs = true
	case before.RulesSource != after.RulesSource:
		e.printf("the text of the rules differs, but not their effect\n")
		differs = true
	}
	return differs
}

func rulesOf(n *admin.Network) admin.RuleFile {
	return admin.RuleFile{Rules: n.Rules, Tags: n.Tags, Capabilities: n.Capabilities}
}

// networkDetails returns what [networkFields] only counts or names.
func networkDetails(n *admin.Network) (lines []string) {
	for i := range n.Services {
		lines = append(lines, "service "+n.Services[i].Name+": "+n.ServiceText(&n.Services[i]))
	}
	for _, record := range n.Records {
		lines = append(lines, "record "+record)
	}
	for _, t := range n.ServiceTags {
		lines = append(lines, "tag of the services "+n.TagText(t))
	}
	for _, test := range n.Tests {
		lines = append(lines, "test "+test)
	}
	if n.TraceTarget != 0 || n.TraceLevel != 0 {
		lines = append(lines, fmt.Sprintf("traces to %s, level %d", n.TraceTarget, n.TraceLevel))
	}
	for line := range strings.Lines(n.Policy) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// printDevicesPreview prints what a change would make of each device.
func (e *env) printDevicesPreview(r *admin.CommandResult) {
	p := r.Preview
	after := map[vl1.Address]*admin.Device{}
	for i := range p.Devices {
		after[p.Devices[i].Address] = &p.Devices[i]
	}
	for i := range r.DevicesBefore {
		was, from, to := &r.DevicesBefore[i], "unknown", "forgotten"
		if !was.Created.IsZero() {
			from = deviceSummary(p.Before, was)
		}
		if d := after[was.Address]; d != nil {
			to = deviceSummary(p.After, d)
		}
		if from == to {
			e.printf("%s stays: %s\n", was.Address, from)
		} else {
			e.printf("%s: %s -> %s\n", was.Address, from, to)
		}
	}
}

func deviceSummary(n *admin.Network, d *admin.Device) string {
	text := "authorized"
	if !d.Authorized {
		text = deviceState(d)
	}
	if d.Name != "" {
		text += ", called " + d.Name
	}
	if !d.Until.IsZero() {
		text += ", until " + stamp(d.Until)
	}
	if d.NoAutoAssign {
		text += ", no auto-assign"
	}
	return text + ", " + describeDevice(n, d)
}

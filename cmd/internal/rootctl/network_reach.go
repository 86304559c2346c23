package rootctl

import (
	"slices"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

// printEffects prints who gains and who loses access, and then the warnings. The answer to the change does not repeat them.
func (e *env) printEffects(effects []admin.Effect) {
	if e.change.warned == nil {
		e.change.warned = map[string]bool{}
	}
	mostLosses := 12
	if slices.ContainsFunc(effects, func(x admin.Effect) bool { return x.Reach != nil && x.Reach.First }) {
		mostLosses = 0 // the sentences say better what is left
	}
	var warnings []string
	losses, canUnfold := 0, false
	for _, x := range effects {
		if e.change.warned[x.Text] {
			continue
		}
		if warning := x.Warning(); warning != "" {
			warnings = append(warnings, warning)
		}
		if x.Reach == nil {
			continue
		}
		e.change.warned[x.Text] = true
		if !x.Reach.Gain {
			losses++
		}
		if x.Reach.Gain || losses <= mostLosses || e.change.showDevices {
			e.printReach(x.Reach)
			canUnfold = canUnfold || x.Reach.From.Devices+x.Reach.To.Devices > 0
		}
	}
	switch {
	case e.change.showDevices: // nothing was left out
	case losses > 0 && mostLosses == 0:
		e.note("loss: devices can no longer reach what no sentence allows; --show-devices has the details")
	case losses > mostLosses:
		e.note("and %s; --show-devices lists them", plural(losses-mostLosses, "more loss", "more losses"))
	case canUnfold && e.change.dryRun:
		e.note("--show-devices lists the devices")
	}
	e.printWarnings(warnings)
}

func (e *env) printReach(r *admin.ReachChange) {
	label := "loss"
	if r.Gain {
		label = "gain"
	}
	e.note("%s: %s", label, r.Summary)
	if !e.change.showDevices {
		return
	}
	for i, side := range []admin.ReachSide{r.From, r.To} {
		if side.Devices > 0 {
			e.note("  %s %s", [...]string{"from:", "to:  "}[i], human.ListOf(side.Names, side.Devices))
		}
	}
}

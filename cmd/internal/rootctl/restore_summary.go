package rootctl

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
)

const planHasChanged = "\nThe plan has changed while it waited for your answer, so nothing was done. This is the new one:\n"

// planSummary is the three lines with which each plan begins. Each field is a list of phrases.
type planSummary struct{ back, lost, access []string }

// namesInSummary is the number of names that a phrase lists. The tables below the summary have more.
const namesInSummary = 5

func (e *env) printSummary(s planSummary) {
	line := func(phrases []string, none string) string { return cmp.Or(strings.Join(phrases, "; "), none) }
	e.fields("comes back", line(s.back, "nothing"), "is lost", line(s.lost, "nothing"), "gains access", line(s.access, "nobody"))
	e.printf("\n")
}

// firstNames joins the first names of a list of so many, and counts the others.
func firstNames(names []string, total int) string {
	return human.ListOf(names[:min(len(names), namesInSummary)], total)
}

func deviceInDiff(d *admin.DeviceDiff) string {
	return cmp.Or(d.Name, d.Address.String()) + " in " + cmp.Or(d.NetworkName, d.Network.String())
}

// describeNetworks names the networks of a state, each with the number of its authorized devices.
func describeNetworks(s *fsm.State) string {
	var names []string
	for n := range s.Networks.Networks() {
		names = append(names, fmt.Sprintf("%s (%s)", cmp.Or(n.Name, n.ID.String()), plural(n.Authorized, "device", "devices")))
	}
	if len(names) == 0 {
		return "no networks"
	}
	return plural(len(names), "network", "networks") + ": " + firstNames(names, len(names))
}

// changedNetworks names the networks that differ, or have devices that do.
func changedNetworks(d *admin.NetworksDiff) (names []string) {
	for _, n := range d.Networks.Listed {
		names = append(names, cmp.Or(n.Name, n.ID.String()))
	}
	for _, device := range d.Devices.Listed {
		names = append(names, cmp.Or(device.NetworkName, device.Network.String()))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// lostAccess names the devices that are authorized now, and not afterwards.
func lostAccess(d *admin.NetworksDiff) []string {
	if d.Devices.ShutOut == 0 {
		return nil
	}
	var names []string
	for i := range d.Devices.Listed {
		device := &d.Devices.Listed[i]
		wasAuthorized := func(c admin.Difference) bool { return c.What == network.FieldState && c.Old == "authorized" }
		if slices.ContainsFunc(device.Changes, wasAuthorized) {
			names = append(names, deviceInDiff(device))
		}
	}
	return []string{"the access of " + plural(d.Devices.ShutOut, "device", "devices") + ": " + firstNames(names, d.Devices.ShutOut)}
}

// widerRights names what may allow more afterwards, although no device is added: other rules, and other tags of a device. A tag that goes
// counts, too, because a policy can make an exception for it.
func widerRights(d *admin.NetworksDiff) (all []string) {
	changes := func(list []admin.Difference, fields ...string) bool {
		return slices.ContainsFunc(list, func(c admin.Difference) bool { return slices.Contains(fields, c.What) })
	}
	var networks, devices []string
	for _, n := range d.Networks.Listed {
		if changes(n.Changes, network.FieldPolicy, network.FieldRules) {
			networks = append(networks, cmp.Or(n.Name, n.ID.String()))
		}
	}
	for i := range d.Devices.Listed {
		if device := &d.Devices.Listed[i]; device.What == "changed" && changes(device.Changes, "tags", "capabilities", "bridge") {
			devices = append(devices, deviceInDiff(device))
		}
	}
	if len(networks) > 0 {
		all = append(all, "whoever the earlier policy or rules allow in "+firstNames(networks, len(networks)))
	}
	if len(devices) > 0 {
		all = append(all, "by earlier tags or rights: "+firstNames(devices, len(devices)))
	}
	if d.Truncated {
		all = append(all, "perhaps more, because not all differences are listed")
	}
	return all
}

// printSettingsDiff prints the settings of the cluster that a restore changes.
func (e *env) printSettingsDiff(all []snapshot.SettingDiff) {
	if len(all) == 0 {
		return
	}
	e.printf("\n")
	for s, row := range rows(e, all, "SETTING", "NOW", "AFTER") {
		row(s.Key, cmp.Or(s.Old, "(default)"), cmp.Or(s.New, "(default)"))
	}
}

// changedSettings returns the settings that differ after a restore. The feature level always stays.
func changedSettings(now, after []fsm.KeyValue) (all []snapshot.SettingDiff) {
	byKey := map[string]snapshot.SettingDiff{}
	for _, kv := range now {
		byKey[kv.Key] = snapshot.SettingDiff{Key: kv.Key, Old: kv.Value}
	}
	for _, kv := range after {
		byKey[kv.Key] = snapshot.SettingDiff{Key: kv.Key, Old: byKey[kv.Key].Old, New: kv.Value}
	}
	for _, s := range byKey {
		if s.Old != s.New && s.Key != "feature_level" {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b snapshot.SettingDiff) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// columns are the titles of the two sides of a difference.
type columns struct{ old, next string }

var (
	oldAndNew   = columns{"OLD", "NEW"}
	nowAndAfter = columns{"NOW", "AFTER"}
)

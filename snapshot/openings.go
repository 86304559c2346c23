package snapshot

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// NetworkOpenings returns who gets into networks if a cluster goes back from one state to another, in sentences.
func NetworkOpenings(now, then *network.Set) (all []string) {
	for n := range then.Networks() {
		var devices []string
		for d := range then.Devices(n.ID) {
			if is, ok := now.Device(n.ID, d.Address); d.Authorized && !(ok && is.Authorized) {
				devices = append(devices, strings.TrimSpace(d.Address.String()+" "+d.Name))
			}
		}
		name := cmp.Or(n.Name, n.ID.String())
		if len(devices) > 0 {
			all = append(all, fmt.Sprintf("back in network %s: %s", name, strings.Join(devices, ", ")))
		}
		if is, ok := now.Network(n.ID); n.Public && !(ok && is.Public) {
			all = append(all, fmt.Sprintf("network %s is public again: anybody gets in", name))
		}
	}
	return all
}

// AccessOpenings is [NetworkOpenings] for who may use the root.
func AccessOpenings(now, then *fsm.Access) (all []string) {
	if then.Mode < now.Mode {
		all = append(all, fmt.Sprintf("access to the root goes from %q back to %q", now.Mode, then.Mode))
	}
	verdict := func(a *fsm.Access, of vl1.Address) fsm.AccessVerdict {
		if r, ok := a.Rule(of); ok {
			return r.Verdict
		}
		return fsm.AccessForget
	}
	var devices []string
	for _, r := range now.Rules {
		if r.Verdict == fsm.AccessDeny && verdict(then, r.Address) != fsm.AccessDeny {
			devices = append(devices, r.Address.String())
		}
	}
	for _, r := range then.Rules {
		if r.Verdict == fsm.AccessAllow && now.Mode != fsm.AccessEverybody && verdict(now, r.Address) == fsm.AccessForget {
			devices = append(devices, r.Address.String())
		}
	}
	if len(devices) > 0 {
		all = append(all, "may use the root again: "+strings.Join(devices, ", "))
	}
	return all
}

package admin

import (
	"net/netip"
	"slices"
	"strings"
)

// CloneHint is what to do about two machines with one identity.
const CloneHint = "on the copy, stop ZeroTier, delete identity.secret and identity.public, start it, and authorize its new address"

// CloneText returns where the machines of [Device.CloneSources] are: "at 192.0.2.1 and 192.0.2.2", or "both at 192.0.2.1".
func CloneText(sources []netip.Addr) string {
	var texts []string
	for _, a := range sources {
		texts = append(texts, a.String())
	}
	if texts = slices.Compact(texts); len(texts) == 1 {
		return "both at " + texts[0]
	}
	return "at " + strings.Join(texts, " and ")
}

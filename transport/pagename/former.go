// Package pagename finds the pages of the manual that were renamed or merged, for rootctl help and for the console.
package pagename

import "cmp"

// formerPages maps the files of former pages to those that have their text.
var formerPages = map[string]string{
	"access.md":        "security.md",
	"addresses.md":     "ports.md",
	"clocks.md":        "troubleshooting.md",
	"consistency.md":   "admin-api.md",
	"fleet.md":         "second-cluster.md",
	"fleet-by-hand.md": "internals/clusters-by-hand.md",
	"handoff.md":       "steering.md",
	"link.md":          "internals/transport.md",
	"logging.md":       "internals/logging.md",
	"members.md":       "servers.md",
	"performance.md":   "scaling.md",
	"relays.md":        "ports.md",
	"repair.md":        "disaster-recovery.md",
	"versions.md":      "upgrades.md",
	"web-server.md":    "portal.md",
	"why.md":           "troubleshooting.md",
}

// Current returns the file in docs.Pages that has the text of a former page, such as "ports.md" for "relays.md". It returns any other
// name unchanged. Bookmarks, and the messages of older members, still name former pages.
func Current(file string) string {
	return cmp.Or(formerPages[file], file)
}

// Package pagename finds the pages of the manual that were renamed or merged, for rootctl help and for the console.
package pagename

import (
	"cmp"
	"strings"
)

// formerPages maps the files of former pages to those that have their text.
var formerPages = map[string]string{
	"access.md":        "security.md",
	"addresses.md":     "ports.md",
	"clocks.md":        "troubleshooting.md",
	"consistency.md":   "admin-api.md",
	"fleet.md":         "second-cluster.md",
	"fleet-by-hand.md": "internals/clusters-by-hand.md",
	"handoff.md":       "steering.md",
	"link.md":          "internals/raft.md",
	"logging.md":       "internals/logging.md",
	"members.md":       "servers.md",
	"performance.md":   "scaling.md",
	"relays.md":        "ports.md",
	"repair.md":        "disaster-recovery.md",
	"versions.md":      "upgrades.md",
	"web-server.md":    "portal.md",
	"why.md":           "troubleshooting.md",

	// Pages on internals. The console names them with their folder, and rootctl without it. Only upstream.md needs the folder here,
	// because a page for operators has the same name.
	"admission.md":          "internals/controller.md",
	"changes.md":            "internals/controller.md",
	"commands.md":           "internals/raft.md",
	"crowd.md":              "internals/measurements.md",
	"differences.md":        "internals/protocol.md",
	"earlier-builds.md":     "internals/rolling-upgrades.md",
	"gateway-routes.md":     "internals/controller.md",
	"go-api.md":             "internals/rolling-upgrades.md",
	"idle-devices.md":       "internals/protocol.md",
	"internals/upstream.md": "internals/protocol.md",
	"inventory.md":          "internals/controller.md",
	"log-format.md":         "internals/raft.md",
	"membership.md":         "internals/raft.md",
	"pacing.md":             "internals/reachability.md",
	"policy-rules.md":       "internals/controller.md",
	"port-prediction.md":    "internals/protocol.md",
	"replay.md":             "internals/testing.md",
	"snapshot-format.md":    "internals/backup-and-restore.md",
	"stories.md":            "internals/testing.md",
	"transport.md":          "internals/raft.md",
	"upstream-internals.md": "internals/protocol.md",
	"version-pairs.md":      "internals/testing.md",
}

// Current returns the file in docs.Pages that has the text of a former page, such as "ports.md" for "relays.md". It returns any other
// name unchanged. Bookmarks, and the messages of older members, still name former pages.
func Current(file string) string {
	return cmp.Or(formerPages[file], formerPages[strings.TrimPrefix(file, "internals/")], file)
}

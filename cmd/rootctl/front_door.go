package main

import (
	"strings"

	"github.com/spf13/cobra"
)

// addCommands adds all commands, in the groups of rootctl --help.
func addCommands(root *cobra.Command, e *env) {
	add := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, c := range commands {
			c.GroupID = title
			root.AddCommand(c)
		}
	}
	add("Daily work",
		newInit(e), newJoin(e), newStatus(e), newDoctor(e), newConsole(e), newNetwork(e),
		newPerson(e), newChanges(e), newMember(e), newToken(e), newBackup(e), newUpgrade(e))
	add("Access and integrations", newSignIn(e), newPages(e), newAPIToken(e), newOperator(e), newAccess(e), newWebhook(e))
	add("The cluster", newConfig(e), newRestart(e), newLeader(e), newCA(e), newFleet(e))
	add("Disaster recovery", newRestore(e), newSnapshot(e), newRecover(e))
	add("The root and its planet", newPeer(e), newPlanet(e), newUpstream(e), newIdentity(e))
	add("Steering devices to members", newExplain(e), newGeo(e), newRTT(e), newSteering(e))
	root.AddCommand(newVersion(e), newCompletion(e), newMan(e))

	for _, r := range renamedFlags {
		c, _, _ := root.Find(strings.Fields(r.command)) // TestRenamedFlags finds them all
		renameFlag(c, r.former, r.name)
	}
}

// renamedFlags have got the name that the other commands use.
var renamedFlags = []struct{ command, former, name string }{
	{"token create", "expires", "ttl"},
	{"planet link", "expires", "ttl"},
	{"member drain", "plan", "dry-run"},
	{"upgrade", "plan", "dry-run"},
	{"restart", "plan", "dry-run"},
}

// renameFlag gives a flag a new name. The former one sets the same value, and is hidden.
func renameFlag(c *cobra.Command, former, name string) {
	old := c.Flags().Lookup(former)
	renamed := *old
	renamed.Name = name
	c.Flags().AddFlag(&renamed)
	old.Hidden = true
}

package main

import (
	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newPerson(e *env) *cobra.Command {
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the people who have signed devices in, or are shut out",
		Example: "  rootctl person list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := e.rootd().People(cmd.Context())
			return e.print(all, err, func() {
				for p, row := range rows(e, all, "PERSON", "DEVICES", "AUTHORIZED", "SHUT OUT") {
					row(p.Name, count(p.Devices), count(p.Authorized), yesNo(p.Barred))
				}
			})
		},
	}
	shutOut := &cobra.Command{
		Use:     "shut-out PERSON",
		Short:   "Shut out all devices of a person, and refuse their sign-ins",
		Long:    "shut-out revokes the devices of a person in all networks, and ends their access to the console. PERSON is an e-mail address.",
		Example: "  rootctl person shut-out ben@example.net",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := e.rootd().BarPerson(cmd.Context(), &admin.PersonChange{Name: args[0], Barred: true})
			return e.print(p, err, func() {
				if e.printf("%s is shut out, with %s\n", p.Name, plural(p.Devices, "device", "devices")); p.Devices == 0 {
					e.note("warning: no device has this owner; rootctl person list shows the names")
				}
			})
		},
	}
	readmit := &cobra.Command{
		Use:     "readmit PERSON",
		Short:   "Let a person sign in again",
		Long:    "readmit allows sign-ins again. The devices that were shut out stay out, until you authorize or forget them.",
		Example: "  rootctl person readmit ben@example.net",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := e.rootd().BarPerson(cmd.Context(), &admin.PersonChange{Name: args[0]})
			return e.print(p, err, func() { e.printf("%s may sign in; a device that was shut out can after you forget it\n", p.Name) })
		},
	}
	return group("person", "List and shut out the people who sign in", "A person owns the devices that they have signed in.", list, shutOut, readmit)
}

package rootctl

import (
	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

func newPerson(e *env) *cobra.Command {
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the people who have signed in, own a device, or are blocked",
		Example: "  rootctl person list",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := e.rootd().People(cmd.Context())
			return e.print(all, err, func() {
				for p, row := range rows(e, all, "PERSON", "DEVICES", "AUTHORIZED", "BLOCKED", "SIGNED IN") {
					row(p.Name, count(p.Devices), count(p.Authorized), yesNo(p.Barred), stamp(p.SignedIn))
				}
			})
		},
	}
	readmit := &cobra.Command{
		Use:     "readmit PERSON",
		Short:   "Let a person sign in again",
		Long:    "readmit allows sign-ins again. Blocked devices stay blocked until you authorize, give or forget them.",
		Example: "  rootctl person readmit ben@example.net",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := e.rootd().BarPerson(cmd.Context(), &admin.PersonChange{Name: args[0]})
			return e.print(p, err, func() {
				e.printf("%s may sign in; blocked devices stay blocked until you authorize, give or forget them\n", p.Name)
				if p.Subject == "" && p.Devices == 0 {
					e.note("warning: rootd knows no account or device of this name; rootctl person list shows who is still blocked")
				}
			})
		},
	}
	return group("person", "List and block the people who sign in",
		"A person is an account at the provider, and owns the devices that they have signed in.", list, newPersonShutOut(e), readmit)
}

// shutOutPerson is a person in the output of -o json.
type shutOutPerson struct {
	*admin.Person
	Children []admin.Child `json:"children,omitempty"`
}

func newPersonShutOut(e *env) *cobra.Command {
	q := admin.PersonChange{Barred: true}
	var cascade bool
	c := &cobra.Command{
		Use:   "shut-out PERSON",
		Short: "Block all devices of a person, and refuse their sign-ins",
		Long: "shut-out revokes the devices of a person in all networks, and ends their logins. Their account stays blocked, whatever its address " +
			"becomes. PERSON is an e-mail address, or a name from person list. An address that has not signed in yet is refused from now on. " +
			cascadeHelp,
		Example: "  rootctl person shut-out ben@example.net\n  rootctl person shut-out eve@example.net --cascade",
		RunE: func(cmd *cobra.Command, args []string) error {
			q.Name = args[0]
			p, err := e.rootd().BarPerson(cmd.Context(), &q)
			if err != nil {
				return err
			}
			children, err := e.childrenOf(cmd.Context(), admin.CredentialName{Kind: admin.CredentialPerson, Name: q.Name}, cascade, nil)
			return e.print(shutOutPerson{p, children}, err, func() {
				e.printf("%s is blocked, with %s\n", p.Name, plural(p.Devices, "device", "devices"))
				e.noteSlowRevocations(p.Devices)
				if p.Subject == "" {
					e.note("warning: rootd knows no account with this name, so the person could sign in under another; disable them at the provider")
				}
				e.printChildren(children)
			})
		},
	}
	c.Flags().BoolVar(&q.InAdvance, "in-advance", false, "succeed for an unknown address even if some accounts have no verified address")
	addCascade(c, &cascade)
	return c
}

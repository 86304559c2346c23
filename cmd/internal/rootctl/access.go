package rootctl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/devicetable"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

func newAccess(e *env) *cobra.Command {
	c := group("access", "Show who may use the root",
		"access shows which devices may use the root. By default, all may. The root relays nothing for a refused device, but still answers its requests for identities. "+
			"A server that is down or cut off applies a change when it is back.",
		newAccessSet(e), newAccessRule(e, "allow"), newAccessRule(e, "deny"), newAccessRule(e, "forget"), newAccessPreview(e))
	c.Example = "  rootctl access\n  rootctl access -o json"
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		a, err := e.rootd().Access(cmd.Context())
		return e.print(a, err, func() {
			e.printf("the root is open to %s\n", openTo(a.Mode))
			if len(a.Rules) == 0 {
				return
			}
			for r, row := range rows(e, a.Rules, "ADDRESS", "RULE", "SINCE", "NOTE") {
				row(r.Address.String(), r.Verdict, stamp(r.Since), r.Note)
			}
		})
	}
	return c
}

func openTo(mode string) string {
	switch mode {
	case "networks":
		return "devices that are authorized in a network of this cluster"
	case "list":
		return "allowed devices only"
	}
	return mode
}

func newAccessSet(e *env) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "set everybody|networks|list",
		Short: "Choose who may use the root",
		Long: "set applies to all devices that have no rule of their own (rootctl access allow, deny). With networks, a device may use the root while it is authorized in any network of this cluster.\n\n" +
			"If devices that relay now would be refused, set lists them and asks first.",
		Example:   "  rootctl access set networks\n  rootctl access set everybody\n  rootctl access set list --yes",
		Args:      wantArgs("everybody, networks or list"),
		ValidArgs: []string{"everybody", "networks", "list"},
		RunE: func(cmd *cobra.Command, args []string) error {
			return changeAccess(cmd.Context(), e, &admin.AccessChange{Mode: args[0]}, yes)
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

// ruleOptions name the devices of a command.
type ruleOptions struct {
	file, note string
	yes        bool
}

func newAccessRule(e *env, verdict string) *cobra.Command {
	var o ruleOptions
	c := &cobra.Command{
		Use:  verdict + " ADDRESS...",
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			rules, err := o.rules(e, verdict, args)
			if err != nil {
				return err
			}
			return changeAccess(cmd.Context(), e, &admin.AccessChange{Rules: rules}, o.yes)
		},
	}
	f := c.Flags()
	f.StringVar(&o.file, "file", "", "file with one address per line, optionally followed by a note; - is standard input")
	f.BoolVar(&o.yes, "yes", false, "skip the confirmation prompt")
	switch verdict {
	case "allow":
		c.Short = "Let devices use the root"
		c.Example = "  rootctl access allow 8a1b2c3d4e --note \"office printer\"\n  rootctl access allow --file devices.txt"
	case "deny":
		c.Short = "Refuse devices"
		c.Example = "  rootctl access deny 8a1b2c3d4e 77aabbccdd --note stolen"
	case "forget":
		c.Short = "Remove rules for devices"
		c.Example = "  rootctl access forget 8a1b2c3d4e"
		return c
	}
	f.StringVar(&o.note, "note", "", "a note to store with the rule, such as the reason")
	return c
}

func newAccessPreview(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "preview everybody|networks|list",
		Short:   "Show which devices set would refuse",
		Long:    "preview lists devices that relayed something in the last minute and that rootctl access set would refuse. It changes nothing.",
		Example: "  rootctl access preview networks\n  rootctl access preview list -o json", Args: wantArgs("everybody, networks or list"),
		ValidArgs: []string{"everybody", "networks", "list"},
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := e.rootd().Access(cmd.Context()); err != nil { // a read brings the member up to date, or reports its age
				return err
			}
			effect, err := e.rootd().ChangeAccess(cmd.Context(), &admin.AccessChange{Mode: args[0], DryRun: true})
			return e.print(effect, err, func() { e.printf("%s", e.refusedText(cmd.Context(), effect)) })
		},
	}
}

// changeAccess previews and applies a change. It prompts first if the change would refuse devices that are using relays.
func changeAccess(ctx context.Context, e *env, c *admin.AccessChange, yes bool) error {
	if !yes {
		c.DryRun = true
		plan, err := e.rootd().ChangeAccess(ctx, c)
		if err != nil {
			return err
		}
		if len(plan.Refused)+len(plan.Unasked) > 0 {
			fmt.Fprint(e.stderr, e.refusedText(ctx, plan))
			if err := e.confirm("Change access?"); err != nil {
				return err
			}
		}
		c.DryRun = false
	}
	done, err := e.rootd().ChangeAccess(ctx, c)
	return e.print(done, err, func() {
		what := "changed"
		if !done.Changed {
			what = "nothing to change"
		}
		e.printf("%s: the root is open to %s; %s\n", what, openTo(done.Mode), plural(done.Rules, "device has a rule", "devices have rules"))
	})
}

// listedRefused is how many devices a preview lists.
const listedRefused = 20

// refusedText describes the devices that a change would refuse.
func (e *env) refusedText(ctx context.Context, a *admin.AccessEffect) string {
	names := e.namesOf(ctx, a.Refused)
	var b strings.Builder
	n := len(a.Refused)
	fmt.Fprintf(&b, "%s now would be refused\n", plural(n, "device that relays", "devices that relay"))
	for _, d := range a.Refused[:min(n, listedRefused)] {
		fmt.Fprintf(&b, "  %s\n", strings.TrimSpace(d.String()+" "+names[d]))
	}
	if n > listedRefused {
		fmt.Fprintf(&b, "  and %s more: -o json lists all\n", count(n-listedRefused))
	}
	if len(a.Unasked) > 0 {
		fmt.Fprintf(&b, "these servers did not answer, so the list may be incomplete: %s\n", strings.Join(a.Unasked, ", "))
	}
	return b.String()
}

// namesOf returns the names that the listed devices have in virtual networks.
func (e *env) namesOf(ctx context.Context, devices []vl1.Address) map[vl1.Address]string {
	names := map[vl1.Address]string{}
	for _, d := range devices[:min(len(devices), listedRefused)] {
		found, err := e.rootd().FindDevices(ctx, &admin.DeviceQuery{Search: d.String(), Limit: 5})
		if err != nil {
			break // names are optional
		}
		for i := range found.Devices {
			if f := &found.Devices[i]; f.Address == d && f.Name != "" {
				names[d] = f.Name
			}
		}
	}
	return names
}

// rules returns a rule for each device on the command line and in the file.
func (o *ruleOptions) rules(e *env, verdict string, args []string) ([]admin.AccessRule, error) {
	var rules []admin.AccessRule
	named := map[vl1.Address]bool{}
	add := func(a vl1.Address, note string) {
		if !named[a] {
			named[a] = true
			rules = append(rules, admin.AccessRule{Address: a, Verdict: verdict, Note: note})
		}
	}
	for _, arg := range args {
		for _, text := range strings.FieldsFunc(arg, func(r rune) bool { return r == ',' || r == ' ' }) {
			a, err := vl1.ParseAddress(text)
			if err != nil {
				return nil, &userError{err: err, usage: true, hint: "zerotier-cli info shows the address of a device: ten hexadecimal digits"}
			}
			add(a, o.note)
		}
	}
	if o.file != "" {
		text, err := e.readText(o.file)
		if err != nil {
			return nil, err
		}
		listed, err := devicetable.ReadList(text, verdict == "allow")
		if err != nil {
			return nil, &userError{what: o.file, err: err, hint: "nothing was changed; write one address per line"}
		}
		for _, device := range listed {
			add(device.Address, cmp.Or(device.Note, o.note))
		}
	}
	if len(rules) == 0 {
		return nil, usageError("ADDRESS is missing")
	}
	return rules, nil
}

// readText reads a text file, or standard input for "-".
func (e *env) readText(file string) (string, error) {
	r := e.stdin
	if file != "-" {
		f, err := safefs.Open(file)
		if err != nil {
			return "", err
		}
		defer f.Close()
		r = f
	}
	b, err := io.ReadAll(r)
	if err != nil {
		return "", fmt.Errorf("read %s: %w", file, err)
	}
	text, err := input.Text(b)
	if err != nil {
		return "", &userError{what: file, err: err, hint: input.Hint}
	}
	return text, nil
}

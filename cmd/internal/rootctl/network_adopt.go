package rootctl

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/adopt"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

type networkAdoptOptions struct {
	dryRun, force, upstream bool

	tokenFile string // these are for ZeroTier Central
	networks  []string
}

func newNetworkAdopt(e *env) *cobra.Command {
	var o networkAdoptOptions
	c := &cobra.Command{
		Use:   "adopt DIR|URL|FILE...",
		Short: "Take over the networks of a zerotier-one, or of ZeroTier Central",
		Long: "adopt reads the networks and devices in controller.d of a home directory of zerotier-one, and creates them here with the same IDs, addresses and rules. " +
			"If the controller's identity differs from the root's, the cluster takes over that identity too, and every server answers for it. " +
			"adopt checks everything first, then takes all of it or nothing. It warns of what it cannot take over. " +
			"It changes nothing in the directory. Devices on the planet of this cluster need no change. If the controller used another planet, " +
			"adopt offers it as the upstream, and then its devices need none either.\n\n" +
			"First stop that zerotier-one permanently: two controllers with one identity contradict each other. adopt skips networks that already exist here, so you can run it again.\n\n" +
			"From ZeroTier Central, adopt reads the API at " + adopt.LegacyCentral + " or " + adopt.NewCentral + ", " +
			"or the JSON of networks and members that you have saved. It changes nothing at Central. Such a network gets a new ID, " +
			"so adopt prints a command that moves its devices: see rootctl network move.",
		Example: "  rootctl network adopt /var/lib/zerotier-one --dry-run\n  rootctl network adopt /var/lib/zerotier-one\n" +
			"  rootctl network adopt " + adopt.LegacyCentral + " --token-file token.txt\n  rootctl network adopt network.json members.json",
		Args: wantArgs("DIR..."),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case isCentral(args):
				return adoptCentral(cmd.Context(), e, args, &o)
			case o.tokenFile != "" || o.networks != nil:
				return usageError("--token-file and --network are for ZeroTier Central: name its URL, such as %s", adopt.LegacyCentral)
			}
			return networkAdopt(cmd.Context(), e, args[0], &o)
		},
	}
	c.Flags().StringVar(&o.tokenFile, "token-file", "", "file with the API token of Central, or - (default: $"+centralTokenVariable+")")
	c.Flags().StringArrayVar(&o.networks, "network", nil, "take only this network of Central, by ID or name; may be repeated")
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "only show what would happen")
	c.Flags().BoolVar(&o.upstream, "upstream", false, "become a guest on the planet of that zerotier-one without a question: see rootctl upstream")
	c.Flags().BoolVar(&o.force, "force", false, "take over a controller that is also the root of another planet")
	return c
}

// adoption is the result of adopting one network.
type adoption struct {
	ID       vl2.NetworkID `json:"id"`
	Name     string        `json:"name"`
	Devices  int           `json:"devices"`
	State    string        `json:"state"` // adopted, exists, would be adopted, left out
	Warnings []string      `json:"warnings,omitempty"`
}

func networkAdopt(ctx context.Context, e *env, dir string, o *networkAdoptOptions) error {
	home := adopt.Home{Dir: dir}
	if !home.HasNetworks() {
		return &userError{
			what: "there are no networks in " + dir,
			hint: "name the home directory of the zerotier-one that is the controller, such as /var/lib/zerotier-one",
		}
	}
	all, err := home.Networks()
	if err != nil {
		return err
	}
	if pid := home.Running(); pid != 0 {
		const running = "the zerotier-one in %s still runs (process %d)"
		if !o.dryRun {
			return &userError{what: fmt.Sprintf(running, dir, pid), hint: "stop it permanently, for example: systemctl disable --now zerotier-one"}
		}
		e.note("warning: "+running+": stop it before you adopt its networks", dir, pid)
	}
	controller, secret, err := controllerOf(ctx, e, dir, all, o)
	if err != nil {
		return err
	}
	upstream, err := chooseUpstream(ctx, e, home.Worlds(), all, o)
	if err != nil {
		return err
	}
	// zerotier-one stores networks of other controllers, but does not serve them.
	served := slices.DeleteFunc(slices.Clone(all), func(n admin.Adopted) bool { return n.ID.Controller() != controller })
	foreign := slices.DeleteFunc(all, func(n admin.Adopted) bool { return n.ID.Controller() == controller })
	existing, err := adoptAll(ctx, e, served, secret, o.dryRun)
	if err != nil {
		return err
	}
	if upstream != nil && !o.dryRun {
		if _, err := e.setUpstream(ctx, upstream, upstreamWait); err != nil {
			return &userError{what: "the networks are adopted, but their devices do not reach them", err: err, hint: hintOf(err)}
		}
		e.note("the cluster is a guest on the planet of these devices now")
	}
	var done []adoption
	for _, n := range slices.Concat(served, foreign) {
		a := adoption{ID: n.ID, Name: n.Name, State: "adopted", Warnings: n.Warnings}
		for i := range n.Devices {
			if !n.Devices[i].Waiting {
				a.Devices++
			}
		}
		switch {
		case n.ID.Controller() != controller:
			a.State, a.Warnings = "left out", []string{"its ID does not begin with " + controller.String() + ", the address of the controller, so no device can be in it"}
		case existing[n.ID]:
			a.State, a.Warnings = "exists", []string{"it exists here already, so its settings and devices stay as they are"}
		case o.dryRun:
			a.State = "would be adopted"
		}
		done = append(done, a)
	}
	noteOtherNames(ctx, e, len(done), func(i int) *adoption { return &done[i] })
	isLeftAlone := func(n admin.Adopted) bool { return existing[n.ID] }
	withoutNames := adopt.NamesWarning(slices.DeleteFunc(slices.Clone(served), isLeftAlone))
	return e.print(done, nil, func() {
		for a, row := range rows(e, done, "ID", "NAME", "DEVICES", "STATE") {
			row(a.ID.String(), orDash(a.Name), count(a.Devices), a.State)
		}
		for _, a := range done {
			for _, w := range a.Warnings {
				e.note("warning: network %s: %s", a.ID, w)
			}
		}
		if withoutNames != "" {
			e.note("warning: %s", withoutNames)
		}
	})
}

// noteOtherNames warns of the networks that do not keep their names, because another network has them.
func noteOtherNames(ctx context.Context, e *env, count int, adoptionAt func(int) *adoption) {
	have, err := e.rootd().Networks(ctx)
	if err != nil {
		e.note("warning: a network may have got another name, which rootctl network list shows: %v", err)
		return
	}
	names, taken := map[vl2.NetworkID]string{}, map[string]bool{}
	for i := range have {
		names[have[i].ID], taken[strings.ToLower(have[i].Name)] = have[i].Name, true
	}
	for i := range count {
		switch a := adoptionAt(i); {
		case a.State == "adopted" && names[a.ID] != "" && names[a.ID] != a.Name:
			a.Warnings = append(a.Warnings, fmt.Sprintf("it is called %s, because %s could mean another network", names[a.ID], a.Name))
			a.Name = names[a.ID]
		case a.State != "would be adopted" || a.Name == "": // no name is about to be taken
		case taken[strings.ToLower(a.Name)]:
			a.Warnings = append(a.Warnings, "another network is called "+a.Name+", so this one would get the end of its ID appended")
		default:
			taken[strings.ToLower(a.Name)] = true
		}
	}
}

// adoptAll checks the networks, then takes them over together with the identity of their controller, which may be nil. It returns the
// networks that existed already.
func adoptAll(ctx context.Context, e *env, all []admin.Adopted, id *vl1.SecretIdentity, dryRun bool) (map[vl2.NetworkID]bool, error) {
	changes, adopt := adoptionChanges(all), e.rootd().AdoptNetworks
	existing, err := sendAdoption(ctx, changes, adopt, true)
	older := errors.Is(err, admin.ErrNotFound)
	if older {
		dropNewSettings(all)
		adopt = func(ctx context.Context, q *admin.NetworksAdoption) ([]vl2.NetworkID, error) {
			return adoptInSteps(ctx, e, q)
		}
		existing, err = sendAdoption(ctx, changes, adopt, true)
	}
	if err == nil && id != nil && (dryRun || older) {
		err = takeController(ctx, e, id, dryRun)
	}
	if err != nil || dryRun {
		return existing, err
	}
	if len(changes) > 1 {
		e.note("there are too many devices for one change, so the networks are adopted in %d: if one fails, run adopt again", len(changes))
	}
	if id != nil {
		changes[0].Identity = id.SecretString()
	}
	if existing, err = sendAdoption(ctx, changes, adopt, false); err != nil {
		return nil, err
	}
	if id != nil && !older {
		e.note("the cluster is controller %s now", id.Address)
	}
	if err := admin.Introduce(ctx, all, e.rootd()); err != nil {
		const what = "the networks are adopted, but the root did not get the identities of their devices"
		return nil, &userError{what: what, err: err, hint: "run adopt again; else the devices need a few minutes more to get changes"}
	}
	return existing, nil
}

// adoptionChanges returns one change, or several if the devices do not fit into one. A network is never split.
func adoptionChanges(all []admin.Adopted) (changes []admin.NetworksAdoption) {
	const devicesPerChange = 200_000
	first, devices := 0, 0
	for i := range all {
		if devices += len(all[i].Devices); devices > devicesPerChange && i > first {
			changes = append(changes, admin.NetworksAdoption{Networks: all[first:i]})
			first, devices = i, len(all[i].Devices)
		}
	}
	return append(changes, admin.NetworksAdoption{Networks: all[first:]})
}

type adoptFunc = func(context.Context, *admin.NetworksAdoption) (existing []vl2.NetworkID, err error)

func sendAdoption(ctx context.Context, changes []admin.NetworksAdoption, adopt adoptFunc, dryRun bool) (map[vl2.NetworkID]bool, error) {
	existing := map[vl2.NetworkID]bool{}
	for _, q := range changes {
		q.DryRun = dryRun
		ids, err := adopt(ctx, &q)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			existing[id] = true
		}
	}
	return existing, nil
}

// adoptInSteps is [admin.Client.AdoptNetworks] for an older rootd, which lacks that route.
func adoptInSteps(ctx context.Context, e *env, q *admin.NetworksAdoption) (existing []vl2.NetworkID, err error) {
	have, err := e.rootd().Networks(ctx)
	for i := 0; i < len(q.Networks) && err == nil; i++ {
		if n := &q.Networks[i]; slices.ContainsFunc(have, func(h admin.Network) bool { return h.ID == n.ID }) {
			existing = append(existing, n.ID)
		} else if !q.DryRun {
			err = n.Create(ctx, e.rootd())
		}
	}
	return existing, err
}

// dropNewSettings removes the settings that an older rootd refuses.
func dropNewSettings(all []admin.Adopted) {
	for i := range all {
		n := &all[i]
		n.Set = slices.DeleteFunc(n.Set, func(name string) bool {
			isNew := name == "certificate_window_seconds" || name == "relays"
			if isNew {
				n.Warnings = append(n.Warnings, name+" is left out, because rootd is too old for it: upgrade, then use rootctl network set")
			}
			return isNew
		})
		n.CertificateWindowSeconds, n.Relays = 0, nil
	}
}

// controllerOf returns the address of the controller of a directory. It also returns its identity, unless the cluster serves it already.
func controllerOf(ctx context.Context, e *env, dir string, all []admin.Adopted, o *networkAdoptOptions) (vl1.Address, *vl1.SecretIdentity, error) {
	known, err := e.rootd().Controllers(ctx)
	if err != nil {
		return 0, nil, err
	}
	path := filepath.Join(dir, datadir.FileSecret)
	text, err := safefs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && len(all) > 0 {
		for i := range known {
			if known[i].Address == all[0].ID.Controller() {
				return known[i].Address, nil, nil
			}
		}
		return 0, nil, &userError{what: fmt.Sprintf("%s is missing: it is the identity of controller %s, without which no device accepts an answer", path, all[0].ID.Controller()), hint: "copy it there from the machine of the controller"}
	}
	if err != nil {
		return 0, nil, err
	}
	id, err := vl1.ParseSecretIdentity(strings.TrimSpace(string(text)))
	if err != nil {
		return 0, nil, &userError{what: "cannot use " + path, err: err, hint: "restore it from a backup"}
	}
	if slices.ContainsFunc(known, func(c admin.NetworkController) bool { return c.Identity == id.Identity.String() }) {
		return id.Address, nil, nil
	}
	if planets := (adopt.Home{Dir: dir}).Worlds().Planets(id.Identity); len(planets) > 0 && !o.force {
		return 0, nil, &userError{
			what: fmt.Sprintf("%s is the controller and the root of its devices, and this cluster is another root: they would not find it", id.Address),
			hint: "make a cluster with that identity: rootctl init --identity " + dir + "; or give the devices the planet of this cluster, then use --force",
		}
	}
	return id.Address, id, nil
}

// takeController makes the cluster serve the identity of a controller.
func takeController(ctx context.Context, e *env, id *vl1.SecretIdentity, dryRun bool) error {
	c, err := e.rootd().AddController(ctx, &admin.NewController{Identity: id.SecretString(), DryRun: dryRun})
	if err != nil {
		return err
	}
	if dryRun {
		e.note("the cluster would take over the identity of controller %s", c.Address)
	} else {
		e.note("the cluster is controller %s now", c.Address)
	}
	if c.Problem != "" {
		e.note("warning: %s", c.Problem)
	}
	return nil
}

func newNetworkController(e *env) *cobra.Command {
	return group("controller", "List and remove the controller identities that the cluster serves",
		"The ID of a network begins with the address of its controller. That is the root itself, or a zerotier-one whose identity and networks were taken over: rootctl network adopt.",
		newNetworkControllerList(e), newNetworkControllerRemove(e))
}

func newNetworkControllerList(e *env) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List the controllers",
		Example: "  rootctl network controller list\n  rootctl network controller list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := e.rootd().Controllers(cmd.Context())
			return e.print(all, err, func() { e.showControllers(all) })
		},
	}
}

func (e *env) showControllers(all []admin.NetworkController) {
	for c, row := range rows(e, all, "ADDRESS", "IDENTITY", "NETWORKS", "SINCE") {
		whose, since := "taken over", stamp(c.Added)
		if c.Root {
			whose, since = "the root's", "-"
		}
		row(c.Address.String(), whose, count(c.Networks), since)
	}
	for i := range all {
		if p := all[i].Problem; p != "" {
			e.note("warning: the networks of %s are not served: %s", all[i].Address, p)
		}
	}
}

func newNetworkControllerRemove(e *env) *cobra.Command {
	return &cobra.Command{
		Use:   "remove ADDRESS",
		Short: "Remove a controller that has no networks",
		Long: "remove makes the cluster forget the identity of a controller that was taken over. Delete its networks first. " +
			"Keep identity.secret if you may need its network IDs again.",
		Example: "  rootctl network controller remove 8056c2e21c",
		RunE: func(cmd *cobra.Command, args []string) error {
			a, err := vl1.ParseAddress(args[0])
			if err != nil {
				return &userError{err: err, usage: true}
			}
			c, err := e.rootd().RemoveController(cmd.Context(), a)
			return e.print(c, err, func() { e.printf("removed controller %s\n", c.Address) })
		},
	}
}

package rootctl

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
)

func newSnapshotDiff(e *env) *cobra.Command {
	limit := 20
	var keys keyOptions
	c := &cobra.Command{
		Use:   "diff OLD NEW",
		Short: "Show the differences between two backups",
		Long: "diff verifies two backups and lists differences in known devices, servers, settings, planet, secrets, networks and their devices, " +
			"invitations, sign-in, tokens and webhooks. Devices that differ only in the time when they were last seen are " +
			"counted, not listed. Devices that wait for authorization are not compared. " +
			"It needs no rootd. It needs a key only for a backup that is sealed whole, and not on a server.",
		Example: "  rootctl backup diff monday.rootd tuesday.rootd\n  rootctl backup diff monday.rootd tuesday.rootd --limit 0 -o json",
		RunE:    func(_ *cobra.Command, args []string) error { return snapshotDiff(e, args[0], args[1], limit, &keys) },
	}
	c.Flags().IntVar(&limit, "limit", limit, "number of devices, networks and records to list; 0 lists all")
	keys.keyFlag(c, "")
	return c
}

// difference is the output of diff.
type difference struct {
	Same     bool                   `json:"same"`
	Old      *snapshot.Meta         `json:"old"`
	New      *snapshot.Meta         `json:"new"`
	Peers    peerCounts             `json:"peers"`
	Listed   []peerDifference       `json:"listed"` // at most --limit peers
	Settings []snapshot.SettingDiff `json:"settings"`
	Other    []otherDifference      `json:"other"`
	Records  *admin.RecordsDiff     `json:"records"`

	*admin.NetworksDiff
}

type peerCounts struct {
	Added     int `json:"added"`
	Removed   int `json:"removed"`
	Changed   int `json:"changed"`
	Moved     int `json:"moved"`      // of those changed: to another member
	SeenOnly  int `json:"seen_only"`  // of those changed: only last seen at another time
	Identity  int `json:"identities"` // of those changed: another identity
	Unchanged int `json:"unchanged"`
}

type peerDifference struct {
	Address string `json:"address"`
	What    string `json:"what"` // added, removed, changed, moved, identity
}

type otherDifference struct {
	What string `json:"what"`
	Old  string `json:"old"`
	New  string `json:"new"`
}

func snapshotDiff(e *env, oldName, newName string, limit int, keys *keyOptions) error {
	if oldName == "-" && newName == "-" {
		return usageError("only one of the two can be standard input")
	}
	if limit < 0 {
		return usageError("--limit %d: want 0 or more", limit)
	}
	p := e.newProgress("comparing", fileSize(oldName)+fileSize(newName))
	defer p.done()
	a, closeA, err := e.archive(oldName, p, keys)
	if err != nil {
		return err
	}
	defer closeA()
	b, closeB, err := e.archive(newName, p, keys)
	if err != nil {
		return err
	}
	defer closeB()
	out := difference{Old: a.Meta(), New: b.Meta(), Listed: []peerDifference{}}
	d, err := snapshot.Compare(a, b, func(x *snapshot.PeerDiff) error {
		if what := peerChange(x); what != "" && (limit == 0 || len(out.Listed) < limit) {
			out.Listed = append(out.Listed, peerDifference{cmp.Or(x.New, x.Old).Address.String(), what})
		}
		return nil
	})
	if err != nil {
		return err
	}
	p.done()
	out.Same = d.Same
	out.Peers = peerCounts{d.Added, d.Removed, d.Changed, d.Moved, d.SeenOnly, d.Identities, d.Unchanged}
	out.Settings, out.Other = d.Settings(), otherDifferences(a.Meta(), b.Meta(), d.Old, d.New)
	out.NetworksDiff = snapshot.CompareNetworks(d.Old.Networks, d.New.Networks, limit)
	out.Records = records.Compare(d.Old, d.New, limit)
	return e.print(out, nil, func() { out.print(e) })
}

// peerChange names the kind of change of a peer, or returns "" for a change that is not listed.
func peerChange(d *snapshot.PeerDiff) string {
	switch {
	case d.Old == nil:
		return "added"
	case d.New == nil:
		return "removed"
	case d.Identity():
		return "identity"
	case d.Moved():
		return "moved"
	case d.SeenOnly():
		return ""
	}
	return "changed"
}

// otherDifferences compares the metadata and the members of two archives.
func otherDifferences(a, b *snapshot.Meta, old, next *fsm.State) []otherDifference {
	list := []otherDifference{}
	add := func(what, x, y string) {
		if x != y {
			list = append(list, otherDifference{what, orDash(x), orDash(y)})
		}
	}
	add("cluster", a.Cluster.ID, b.Cluster.ID)
	add("cluster name", a.Cluster.Name, b.Cluster.Name)
	add("epoch", a.Cluster.Epoch, b.Cluster.Epoch)
	add("root", rootOf(a), rootOf(b))
	add("planet", planetOf(a), planetOf(b))
	add("secrets", secretsText(a), secretsText(b))
	add("tokens", fmt.Sprint(a.Counts.Tokens), fmt.Sprint(b.Counts.Tokens))
	for i := range old.Members {
		m := &old.Members[i]
		now, _ := next.Member(m.ID)
		add(fmt.Sprint("member ", m.ID), memberOf(m), memberOf(now))
	}
	for i := range next.Members {
		m := &next.Members[i]
		if _, both := old.Member(m.ID); !both {
			add(fmt.Sprint("member ", m.ID), "", memberOf(m))
		}
	}
	return list
}

func rootOf(m *snapshot.Meta) string {
	address, _, _ := strings.Cut(m.Cluster.Root, ":")
	return address
}

func planetOf(m *snapshot.Meta) string {
	if m.Planet == nil {
		return ""
	}
	return fmt.Sprintf("%s of %s (%.16s…)", m.Planet.WorldID, stamp(time.UnixMilli(int64(m.Planet.Timestamp))), m.Planet.Fingerprint)
}

func memberOf(m *fsm.Member) string {
	if m == nil || m.ID == 0 {
		return ""
	}
	return fmt.Sprintf("%s %v %s %s %s", m.Name, m.Status, orDash(m.Address), joinAddrs(m.Endpoints), m.Version)
}

func (d *difference) print(e *env) {
	c := &d.Peers
	e.fields(
		"Old", fmt.Sprintf("index %d, at %s, %s", d.Old.Index, stamp(d.Old.Time), plural(d.Old.Counts.Peers, "device", "devices")),
		"New", fmt.Sprintf("index %d, at %s, %s", d.New.Index, stamp(d.New.Time), plural(d.New.Counts.Peers, "device", "devices")),
	)
	if d.Same {
		e.printf("\nThe states are the same, to the byte.\n")
	}
	e.printf("\n")
	t := newTable(e.stdout, "KNOWN DEVICES", "")
	t.row("added", count(c.Added))
	t.row("removed", count(c.Removed))
	t.row("changed", count(c.Changed))
	t.row("  moved to another server", count(c.Moved))
	t.row("  only the time last seen", count(c.SeenOnly))
	t.row("  another identity", count(c.Identity))
	t.row("unchanged", count(c.Unchanged))
	t.flush()
	if len(d.Settings)+len(d.Other) > 0 {
		e.printf("\n")
		t = newTable(e.stdout, "WHAT", "OLD", "NEW")
		for _, s := range d.Settings {
			t.row(s.Key, orDash(s.Old), orDash(s.New))
		}
		for _, o := range d.Other {
			t.row(o.What, o.Old, o.New)
		}
		t.flush()
	}
	e.printRecordsDiff(d.Records, len(d.Records.Listed), oldAndNew, "--limit 0 lists all")
	if len(d.Listed) > 0 {
		e.printf("\n")
		for p, row := range rows(e, d.Listed, "DEVICE", "") {
			row(p.Address, p.What)
		}
		if all := c.Added + c.Removed + c.Changed - c.SeenOnly; all > len(d.Listed) {
			e.printf("and %s more: --limit 0 lists all\n", count(all-len(d.Listed)))
		}
	}
	if n := &d.Networks; n.Created+n.Deleted+n.Changed+n.Unchanged > 0 {
		e.printf("\n")
		e.printNetworksDiff(d.NetworksDiff, oldAndNew, "--limit 0 lists all")
	}
}

// printNetworksDiff prints what differs in networks and their devices. If the lists are truncated, it prints hint.
func (e *env) printNetworksDiff(d *admin.NetworksDiff, sides columns, hint string) {
	n, m := &d.Networks, &d.Devices
	e.fields(
		"Networks", fmt.Sprintf("%s created, %s deleted, %s changed, %s unchanged", count(n.Created), count(n.Deleted), count(n.Changed), count(n.Unchanged)),
		"Devices", fmt.Sprintf("%s added, %s removed, %s changed, %s unchanged; %s authorized, %s blocked", count(m.Added), count(m.Removed), count(m.Changed), count(m.Unchanged), count(m.Authorized), count(m.ShutOut)),
	)
	if len(n.Listed) > 0 {
		e.printf("\n")
		for x, row := range rows(e, n.Listed, "NETWORK", "NAME", "WHAT", sides.old, sides.next) {
			for _, c := range x.Changes {
				what := c.What
				if x.What != "changed" {
					what = x.What + ", " + what
				}
				row(x.ID.String(), orDash(x.Name), what, orDash(c.Old), orDash(c.New))
			}
		}
	}
	if len(m.Listed) > 0 {
		e.printf("\n")
		for x, row := range rows(e, m.Listed, "DEVICE", "NETWORK", "NAME", "WHAT", sides.old, sides.next) {
			for _, c := range x.Changes {
				if c.What == "state" {
					c.Old, c.New = stateInTable(c.Old), stateInTable(c.New)
				}
				row(x.Address.String(), cmp.Or(x.NetworkName, x.Network.String()), orDash(x.Name), c.What, orDash(c.Old), orDash(c.New))
			}
		}
	}
	if d.Truncated {
		e.printf("and more: %s\n", hint)
	}
}

// stateInTable returns the manual's word for a state in a diff. The JSON keeps the value that scripts know.
func stateInTable(state string) string {
	if state == "shut out" {
		return admin.DeviceBlocked
	}
	return state
}

package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/restore"
)

// initFrom are the flags of init that need --from.
type initFrom struct {
	path    string
	address string
	ca      string
	unseal  keyOptions
	dryRun  bool
	force   bool
	yes     bool
}

func (o *initFrom) flags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.path, "from", "", "start with the state in this archive (rootctl snapshot save)")
	f.StringVar(&o.address, "address", "", "with --from: host:port where other members reach this one (default: the first endpoint's address, port 9995)")
	f.StringVar(&o.ca, "ca", "", "with --from: the cluster's ca.key, if the archive does not hold it")
	o.unseal.flags(c, "with --from: ")
	f.BoolVar(&o.dryRun, "dry-run", false, "with --from: read and check everything, show the plan, change nothing")
	f.BoolVar(&o.force, "force", false, "with --from: restore even if the cluster is running; its members stop serving")
	f.BoolVar(&o.yes, "yes", false, "with --from: skip the confirmation prompt")
	c.MarkFlagsMutuallyExclusive("from", "cluster")
	c.MarkFlagsMutuallyExclusive("from", "planet")
	c.MarkFlagsMutuallyExclusive("from", "world-id")
}

// given reports whether any flag other than --from is set.
func (o *initFrom) given() bool {
	return o.address != "" || o.ca != "" || o.unseal.given() || o.dryRun || o.force || o.yes
}

func initializeFrom(ctx context.Context, e *env, o initOptions) error {
	endpoints, err := e.newMemberAddresses(&o.name, &o.from.address, o.endpoints, &o.second, e.terminal() && !o.from.yes)
	if err != nil {
		return err
	}
	line := e.newStatusLine()
	defer line.done()
	a := restore.ArchiveOptions{
		Path: o.from.path, Dir: e.dataDir, Name: o.name, Address: o.from.address, Endpoints: endpoints, Force: o.from.force, Now: e.now,
		Key: func(m *snapshot.Meta) (snapshot.Key, error) { line.done(); return e.unseal(m, &o.from.unseal) },
	}
	if isTerminal(e.stderr) {
		a.Progress = readProgress(line)
	}
	if a.Secrets, err = restore.ReadSecrets(o.identity, o.from.ca, o.key); err != nil {
		return err
	}
	archive, err := restore.FromArchive(ctx, a)
	line.done()
	if err != nil {
		return err
	}
	if o.from.dryRun {
		return e.showFounding(archive.Plan())
	}
	if !o.from.yes {
		e.printFounding(archive.Plan())
		if err := e.confirmTyped("This begins a new epoch of the cluster; no other member of it may serve any more.", archive.Plan().ClusterName); err != nil {
			return err
		}
	}
	done, err := archive.Found()
	if err != nil {
		return err
	}
	d, err := datadir.Read(e.dataDir)
	if err != nil {
		return err
	}
	if err := d.RecordEndpoints(d.Meta.Endpoints, len(o.endpoints) == 0); err != nil {
		return err
	}
	upgrades, err := e.trustAtInit(&o.upgradeKey)
	if err != nil {
		return err
	}
	e.note("upgrades: this member %s", upgrades)
	return e.showFounding(done)
}

// readProgress shows how much of a file was read.
func readProgress(line *statusLine) func(read, total int64) {
	last := int64(-1)
	return func(read, total int64) {
		if percent := read * 100 / max(total, 1); percent != last {
			last = percent
			line.set(fmt.Sprintf("reading the archive: %d %% of %s", percent, bytesText(total)))
		}
	}
}

func (e *env) showFounding(f *restore.Founding) error {
	return e.print(f, nil, func() {
		e.printFounding(f)
		if !f.Done {
			e.printf("\nNothing was changed (--dry-run).\n")
			return
		}
		e.printf("\nDone: %s contains the first member of epoch %s.\n\nNext:\n", f.DataDir, f.Next)
		e.printf("  1. start it:         rootd -data-dir %s\n", f.DataDir)
		e.printf("  2. for each machine: rootctl token create here, then rootctl join there, in an empty data directory\n")
		e.printf("  3. turn backups on:  an archive does not hold their schedule; set [backup] in rootd.toml on each member again\n")
		e.printPlanetStep(4, &f.Planet)
	})
}

func (e *env) printFounding(f *restore.Founding) {
	m := f.Archive
	key := "not here: kept elsewhere"
	if f.PlanetKey {
		key = filepath.Join(f.DataDir, datadir.FileKey)
	}
	stale := ""
	if m.Stale {
		stale = ", not from the leader: the last changes may be missing"
	}
	e.fields(
		"archive", fmt.Sprintf("of %s, by %s (%s), index %s%s", stamp(m.Created), m.Member, m.Software, count(m.Index), stale),
		"cluster", f.ClusterName+" "+f.Cluster+", epoch "+f.Epoch,
		"root", f.Root,
		"peers", count(f.Peers),
		"contents", f.Contents,
		"verified", fmt.Sprintf("in %.1f s", f.Duration),
		"member", fmt.Sprintf("%s, ID %d, %s", f.Name, f.Member, f.Address),
		"planet", "world "+f.Planet.WorldID,
		"signing key", key,
	)
	e.printf("! changes after %s are lost: a device that was shut out since then gets in again\n", stamp(m.Time))
	e.printOthers(f.Others)
}

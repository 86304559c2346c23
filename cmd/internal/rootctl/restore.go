package rootctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/host/systemd"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/admin"
)

// restorer is rootctl restore. It has the flags of three commands, and runs the one that fits this machine.
type restorer struct {
	*env
	cmd                        *cobra.Command
	founder, running, survivor *cobra.Command
	from                       string // BACKUP, as init and recover take it
}

func newRestore(e *env) *cobra.Command {
	r := &restorer{env: e, founder: newInit(e), running: newSnapshotRestore(e), survivor: newRecover(e)}
	r.cmd = &cobra.Command{
		Use:   "restore [BACKUP]",
		Short: "Restore a cluster, or parts of it, from a backup",
		Long: "restore looks at this machine, shows its plan, asks, and does one of three things.\n\n" +
			"On an empty machine, it makes the first server of a lost cluster, as rootctl init --from does. It needs BACKUP and its key.\n\n" +
			"In a running cluster, it restores networks, settings and known devices; with --network, only that network. " +
			"Without BACKUP it takes the copy on this server.\n\n" +
			"On a server that is left without a quorum, it makes that server the whole cluster, as rootctl recover does. " +
			"It takes the state from the server's log, and from a backup if the log is damaged or the backup is later.\n\n" +
			"Each plan names the state that it takes, what is newer elsewhere, and what is lost. What was ended later stays ended: " +
			"devices (unless you add --readmit), people, tokens, invitations and a replaced CA.\n\n" + sourceHelp +
			" To try a restore without any risk, use rootctl backup drill.",
		Example: "  rootctl restore 203.0.113.4:9995 --recovery-key recovery.key\n  rootctl restore --network home --at \"5 minutes ago\"\n" +
			"  rootctl restore s3://backups/alice --recovery-key recovery.key --history 5c1f09aa --dry-run",
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd.Context(), args) },
	}
	r.cmd.Flags().StringVar(&r.from, "from", "", "")
	_ = r.cmd.Flags().MarkHidden("from") // it exists
	r.borrowFlags()
	return r.cmd
}

// restoreUsages replace those that differ between the three commands.
var restoreUsages = map[string]string{
	"dry-run": "read and check everything, show the plan, change nothing",
	"force":   "go on although the old cluster answers, a later state exists, a voter is down or an upgrade is under way",
	"cluster": "name or ID of the cluster, if the store has several",
	"key":     "the key that signs the planet, if the backup does not hold it",

	"identity": "the root's identity.secret, if the backup does not hold it",
}

func (r *restorer) borrowFlags() {
	own := r.cmd.Flags()
	for _, c := range []*cobra.Command{r.founder, r.running, r.survivor} {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if own.Lookup(f.Name) != nil || slices.Contains([]string{"planet", "world-id"}, f.Name) {
				return
			}
			f.Usage = cmp.Or(restoreUsages[f.Name], strings.TrimPrefix(f.Usage, "with --from: "))
			own.AddFlag(f)
		})
	}
}

func (r *restorer) run(ctx context.Context, args []string) error {
	if r.from != "" {
		args = append(args, r.from)
	}
	if len(args) > 1 {
		return usageError("name one BACKUP, not %s", strings.Join(args, " and "))
	}
	if r.pass != "" && r.cmd.Flags().Changed("address") { // with a certificate, it is that of a remote member
		f := r.cmd.Flags().Lookup("address")
		r.address, f.Changed = f.Value.String(), false
	}
	if r.address != "" || r.rootdListens(ctx) {
		return r.withRootd(ctx, args)
	}
	if datadir.CheckRestore(r.dataDir) != nil && (len(args) == 0 || datadir.OpenRestore(r.dataDir) == "") {
		return r.onStoppedMember(ctx, args)
	}
	if len(args) == 0 {
		return &userError{
			what: fmt.Sprintf("BACKUP is missing: %s holds no server", r.dataDir), usage: true,
			hint: "name a full backup, a store, or HOST:PORT of the second cluster",
		}
	}
	r.note("%s is empty: restoring the cluster on this machine, as rootctl init --from does", r.dataDir)
	return r.delegate(r.founder, "an empty machine", nil, args[0])
}

// rootdListens reports whether a rootd runs here. One without a quorum takes seconds for an answer, so it is not asked.
func (r *restorer) rootdListens(ctx context.Context) bool {
	c, err := r.network().DialAdmin(ctx, cmp.Or(r.socket, filepath.Join(r.dataDir, datadir.FileSocket)))
	if err == nil {
		_ = c.Close()
	}
	return err == nil
}

func (r *restorer) withRootd(ctx context.Context, args []string) error {
	// This read waits for an election, and fails unless a quorum confirms it. A member may name a leader that is gone.
	status, err := r.rootd().Status(ctx)
	hasLeader := err == nil && status.Raft.Leader != ""
	if !hasLeader {
		_, err = r.rootd().Status(admin.WithReads(ctx, new(admin.Reads))) // this one accepts an old state
	}
	switch {
	case err != nil:
		return err
	case hasLeader:
		r.note("the cluster is running: restoring into it")
		return r.delegate(r.running, "a running cluster", args, "")
	case r.address != "" || !r.isServiceDir() || !systemd.Available() || r.isSet("dry-run"):
		return &userError{
			what: "this server runs without a quorum, and its log can be read only while it is stopped",
			hint: "if the other servers can come back, start them; if they are lost, stop rootd on this server and run rootctl restore there",
		}
	}
	return r.onRunningSurvivor(ctx, args)
}

// onRunningSurvivor stops the service for the recovery, and starts it again whatever the result is.
func (r *restorer) onRunningSurvivor(ctx context.Context, args []string) error {
	if !r.isSet("yes") {
		if err := r.confirm("This server has no quorum. Stop it to show the plan? It starts again afterwards."); err != nil {
			return err
		}
	}
	if err := r.instance.Stop(ctx); err != nil {
		return err
	}
	err := r.onStoppedMember(ctx, args)
	if startErr := r.instance.Start(context.WithoutCancel(ctx)); startErr != nil {
		return errors.Join(err, startErr)
	}
	r.note("the service %s was started again", r.instance.Unit())
	return err
}

func (r *restorer) onStoppedMember(ctx context.Context, args []string) error {
	if datadir.IsRecovering(r.dataDir) {
		return r.delegate(r.survivor, "a stopped server", nil, "")
	}
	d, err := datadir.Inspect(r.dataDir)
	if err != nil {
		return backup.WithRestoreHint(err, r.dataDir)
	}
	_, _, err = restore.ReadLog(d, backup.Reached(ctx, d))
	_, damaged := errors.AsType[*replica.Damage](err)
	switch {
	case damaged && (r.isSet("salvage") || len(args) == 0 && !datadir.HasBackups(r.dataDir)):
		return r.delegate(r.survivor, "a stopped server", nil, "")
	case damaged:
		r.note("the log of this server is damaged: replacing it from the backup, as rootctl recover --from does")
		return r.delegate(r.survivor, "a stopped server", nil, r.backupOrOwn(args))
	case err != nil:
		return err
	case r.isSet("at") || r.isSet("history") || r.isSet("network"):
		return &userError{
			what: "a moment can be restored only into a running cluster, and this server is stopped",
			hint: "start rootd; if the other servers are lost, first run rootctl restore without arguments",
		}
	case len(args) > 0:
		return &userError{
			what: "this server is stopped and its log is intact, so " + args[0] + " is not restored",
			hint: "start rootd, and run this command again on one server; if the other servers are lost, first run rootctl restore " +
				"without arguments. To replace this root with that of the backup, move " + r.dataDir + " away",
		}
	}
	r.note("this server is stopped: continuing the cluster with it alone, as rootctl recover does")
	err = r.delegate(r.survivor, "a stopped server", nil, "")
	if errors.Is(err, restore.ErrAlone) {
		return &userError{
			what: "this server is the whole cluster and its log is intact, but rootd does not run",
			hint: "start rootd; to go back to a backup, run this command again then. To replace this root with that of a backup, " +
				"first move " + r.dataDir + " away",
		}
	}
	return err
}

func (r *restorer) isSet(flag string) bool {
	f := r.cmd.Flags().Lookup(flag)
	return f.Changed && f.Value.String() != "false"
}

// harmless are the flags that a situation may ignore: it needs no key, or no store.
var harmless = []string{"recovery-key", "passphrase-file", "trust-root", "cluster", "s3-endpoint", "s3-region", "s3-credentials"}

// delegate gives the flags to one of the three commands, and runs it. from is the value of its flag --from, if it has one.
func (r *restorer) delegate(to *cobra.Command, situation string, args []string, from string) (err error) {
	usesBackup := to == r.running || from != ""
	r.cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch target := to.Flags().Lookup(f.Name); {
		case !f.Changed || target == f || f.Name == "from" || err != nil:
		case slices.Contains(harmless, f.Name) && (target == nil || !usesBackup):
		case target == nil:
			err = usageError("--%s does not apply to %s", f.Name, situation)
		default:
			err = to.Flags().Set(f.Name, f.Value.String())
		}
	})
	if err == nil && from != "" {
		err = to.Flags().Set("from", from)
	}
	if err != nil {
		return err
	}
	return to.RunE(r.cmd, args)
}

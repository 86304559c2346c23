package rootctl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
)

// beyondState is what a restore does about the things that are not part of the state: the keys for upgrades, and files of the machine.
type beyondState struct {
	Missing []string `json:"missing"` // what does not come back, and what to do; one sentence each

	key   program.RecoveryKey // nil: the archive was opened in another way
	trust program.Trust       // no keys: the member makes one, as a new root does
	spare *program.Spare      // may be nil
}

// planBeyondState finds out what comes back, and names the rest.
func planBeyondState(s *fsm.State, o *initOptions) (b beyondState) {
	if o.from.unseal.keyFile != "" {
		b.key, _ = readRecoveryKey(o.from.unseal.keyFile) // it has opened the archive
	}
	logged := program.LoggedTrust(s)
	b.spare = logged.Open(b.key)
	trusted, doubtful := logged.Restore(b.spare)
	b.trust = program.Trust{Keys: trusted, Sealed: logged.Sealed}
	if o.upgradeKey.text == "" {
		b.Missing = missingKeys(trusted, doubtful, b.spare)
	}
	b.Missing = append(b.Missing, missingFiles(s, o.noBackups)...)
	return b
}

func missingKeys(trusted, doubtful program.Keys, spare *program.Spare) (missing []string) {
	switch {
	case len(trusted) == 0:
		missing = append(missing, "the key that signs upgrades: this server uses a key of this machine. "+
			"A second cluster follows once its servers trust that key; rootctl upgrade trust prints it")
	case !trusted.Signs(spare.Secret):
		missing = append(missing, "the secret of upgrade key "+strings.Join(trusted.IDs(), " or ")+": sign programs where you keep it")
	}
	for _, key := range doubtful {
		missing = append(missing, fmt.Sprintf("the trust in upgrade key %s, because the recovery key does not confirm it. "+
			"If it is yours: rootctl upgrade trust %s", program.KeyID(key.ID()), key))
	}
	return missing
}

func missingFiles(s *fsm.State, noBackups bool) (missing []string) {
	if geo := records.GeoDatabase.Read(records.In(s)); geo.SHA256 != "" && geo.URL == nil { // the leader downloads one from a URL again
		missing = append(missing, fmt.Sprintf("the geo database (%s %s), which came from a file: rootctl geo set FILE", geo.Type, geo.Hash))
	}
	policy, _ := backup.Restored(s, noBackups)
	switch store := policy.Store; {
	case !policy.On || store == nil:
	case !strings.HasPrefix(store.Where, "s3://"):
		missing = append(missing, "the directory of the store: mount it at "+store.Where+", and let the service write there")
	case store.Credentials == nil:
		missing = append(missing, fmt.Sprintf("the credentials for %s, which were those of the machines: "+
			"rootctl backup set --store %[1]s --s3-endpoint URL --s3-credentials FILE", store.Where))
	}
	return append(missing, "files of the old machines, if you had them: rootd.toml and what it names, moons.d, your own authtoken.secret")
}

func (o *initOptions) backupPrograms() backupPrograms {
	return backupPrograms{where: o.from.path, store: &o.from.source.store, recoveryKey: o.from.unseal.keyFile, given: &o.upgradeKey}
}

// chooseRestoredProgram makes sure that a rootd can serve the state of a plan.
func (e *env) chooseRestoredProgram(ctx context.Context, o *initOptions, out *restored) (err error) {
	state := out.Plan.Taken.State
	if chosen := o.from.program; chosen == nil || chosen.Feature < int(state.Feature()) {
		chosen.close()
		n := e.needOf(state, "the backup", o.backupPrograms())
		n.isNew = true
		o.from.program, err = e.programFor(ctx, n)
		if err != nil {
			return err
		}
	}
	if ran := newerVersion(state, o.from.program.Program); ran != "" {
		const format = "the program: the cluster ran rootd %s, and this machine starts %s: rootctl upgrade FILE"
		out.Missing = append(out.Missing, fmt.Sprintf(format, ran, o.from.program.Version))
	}
	return nil
}

// newerVersion returns the version of a member that is not known to be as old as own, or "". The members are those of the last full
// backup, which may be from before an upgrade.
func newerVersion(s *fsm.State, own program.Program) string {
	for _, m := range s.Members {
		ran := program.Program{Version: m.Version, Feature: int(m.Feature)}
		if ran.Version != "" && ran.Version != own.Version && ran.Compare(own) >= 0 {
			return m.Version
		}
	}
	return ""
}

func (e *env) printNotRestored(b *beyondState) {
	for _, what := range b.Missing {
		e.printf("! not restored: %s\n", what)
	}
}

// trustAfterRestore gives a restored member its keys for upgrades, and returns a sentence about them.
func (e *env) trustAfterRestore(b *beyondState, f *upgradeKeyFlag, d *datadir.Dir) (sentence string, err error) {
	if f.text != "" || len(b.trust.Keys) == 0 {
		if sentence, err = e.trustAtInit(f); err != nil {
			return "", err
		}
		if b.trust.Keys, err = program.ReadKeys(d.Path); err != nil || len(b.trust.Keys) == 0 {
			return sentence, err
		}
	} else {
		sentence = describeTrust(b.trust.Keys) + e.restoreSecretKey(b, d)
		e.offerKeysToRoot(b.trust.Keys)
	}
	if b.key == nil {
		return sentence, b.trust.Save(d.Path)
	}
	return sentence, e.sealSpare(b.trust, b.spare, b.key, d.Identity.Address)
}

// restoreSecretKey returns the end of a sentence. Only the cluster that had the secret gets it: Bob's machine must not sign for Alice.
func (e *env) restoreSecretKey(b *beyondState, d *datadir.Dir) string {
	if !b.trust.Keys.Signs(b.spare.Secret) || b.spare.Root != d.Identity.Address {
		return ""
	}
	own, err := e.plainSecretKey()
	switch {
	case b.trust.Keys.Signs(own):
	case own != nil:
		err = errors.New(e.secretKeyPath() + " is another key")
	case err == nil:
		err = e.putSecretKey(b.spare.Secret)
	}
	if err != nil {
		return fmt.Sprintf("; its secret is NOT restored (%v): fix that, then run rootctl upgrade trust --recovery-key FILE", err)
	}
	return "; its secret is in " + e.secretKeyPath()
}

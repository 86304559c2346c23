package upgrade

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/cmd/internal/upgrade/program"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

// checkRootctlEvery is how soon the problem ends after an operator has installed a new rootctl.
const checkRootctlEvery = 10 * time.Second

// installedRootctl is the rootctl beside the installed rootd.
type installedRootctl struct {
	program.Program
	path string
}

// watchRootctl asks the installed rootctl for its version whenever its file has changed.
func (a *Agent) watchRootctl(ctx context.Context) {
	path := filepath.Join(filepath.Dir(a.Installed), "rootctl")
	var seen fs.FileInfo
	for ok := true; ok; ok = wait.For(ctx, checkRootctlEvery) {
		info, err := safefs.Stat(path)
		if err == nil && seen != nil && os.SameFile(seen, info) && seen.ModTime().Equal(info.ModTime()) {
			continue
		}
		var found *installedRootctl
		if err == nil {
			if p, err := program.IdentifyRootctl(ctx, path); err == nil {
				found = &installedRootctl{p, path}
			}
		}
		seen = info
		a.mu.Lock()
		a.rootctl = found
		a.mu.Unlock()
	}
}

// problems reports a rootctl that cannot read the data of the cluster, now or after the finalization. Only the server can tell the
// operator, because such a rootctl does not know that it is too old. Later ones run the rootctl in the member's own program.
func (r *installedRootctl) problems(state *fsm.State) []problem.Problem {
	understood, _ := state.Understood()
	if r == nil || r.Feature >= min(program.RootctlLevel, int(understood)) {
		return nil
	}
	when := "once the upgrade is finalized"
	if r.Feature < int(state.Feature()) {
		when = "any more"
	}
	return []problem.Problem{problem.RootctlTooOld.Newf("",
		"%s is version %s, which cannot save backups, restore or recover %s: install the rootctl of version %s",
		r.path, r.Version, when, program.Self().Version)}
}

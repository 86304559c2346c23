package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

// A member whose log is damaged, or whose state differs from the majority's, repairs itself:
//
//  1. It neither serves nor starts Raft, and asks the others to take its vote ([Readmission]).
//  2. It moves its log aside. Until then its files are untouched, because rootctl recover may need them if the others are lost.
//  3. It begins an empty log, and serves again when that has caught up.
//
// repair.json has the step, so a repair continues after a restart.

// ErrRestart is wrapped by the error of a member that has stopped in order to repair itself. The repair begins with the next [Open].
var ErrRestart = errors.New("restarting for a repair")

// differingStateName is the file, in the folder of a repair, with the state that differed. The log may not lead to that state again.
const differingStateName = "state.bin"

// openLog opens the replica. If the log is gone or cannot be used, it first waits until the others allow an empty one.
func (c *Cluster) openLog(ctx context.Context, o replica.Options) error {
	dir := c.o.Dir
	repair := dir.LastRepair()
	c.repair.Store(repair)
	var err error
	switch {
	case repair.Unfinished() && (repair.Step == datadir.RepairWaiting || dir.LogIsGone()):
		// The repair was interrupted before there was a new log.
	case !dir.HasRun() && dir.Meta.Grown && c.hasContacts():
		repair = nil // no file shows what happened to the log, so an operator must decide
	default:
		existing := o
		existing.MustExist, existing.Reached = dir.LogEvidence(c.o.BackedUp)
		c.Replica, err = replica.Open(existing)
		damage, isDamaged := errors.AsType[*replica.Damage](err)
		if !isDamaged {
			return err
		}
		if !c.hasContacts() || c.o.Predecessor != nil {
			return &Hinted{err, c.damageHint()}
		}
		repair = datadir.NewRepair(datadir.LogDamaged, damage.Error(), time.Now())
		repair.Committed = damage.Committed
	}
	stopAnswering := c.answerWithoutLog(ctx)
	err = waitReadmitted(ctx, c.self, dir, c.Network, repair, c.o.Waiting)
	stopAnswering()
	if err != nil {
		return err
	}
	if repair != nil {
		if err := dir.SetLogAside(repair); err != nil {
			return fmt.Errorf("repair the log: %w", err)
		}
		c.repair.Store(repair)
		c.self.logger.Warn("log set aside; copying the state of the other members", "path", filepath.Join(dir.Path, repair.Kept))
	}
	c.Replica, err = replica.Open(o)
	return err
}

// hasContacts reports whether other members have the log, too.
func (c *Cluster) hasContacts() bool { return len(c.o.Dir.Meta.Contacts) > 0 }

// damageHint returns the way back for a member that cannot repair itself now.
func (c *Cluster) damageHint() string {
	dir := c.o.Dir.Path
	switch {
	case c.hasContacts():
		return "restart rootd: it then takes the state of the other servers"
	case datadir.HasBackups(dir):
		return fmt.Sprintf("restore this server from its own backups: rootctl recover --from %s --data-dir %s",
			filepath.Join(dir, datadir.DirBackups), dir)
	}
	return fmt.Sprintf("this server has no backups of its own; restore another copy: rootctl recover --from BACKUP --data-dir %s; "+
		"without one, continue with the intact part of the log: rootctl recover --salvage --data-dir %[1]s", dir)
}

// withdraw takes a member out of service whose state differs from the majority's. It returns an error that wraps [ErrRestart].
func (c *Cluster) withdraw(ctx context.Context, why string) error {
	c.leaving.Store(true) // so that nothing lifts the fence
	c.fence(true)
	repair := datadir.NewRepair(datadir.StateDiffers, why, time.Now())
	repair.Committed = c.self.view.State().Index
	c.repair.Store(repair)
	c.HandOver(ctx)
	c.End(ctx)
	if err := c.o.Dir.SaveRepair(repair); err != nil {
		return &Hinted{
			fmt.Errorf("this server's %s, and the repair cannot begin: %w", why, err),
			"move raft/ out of the data directory, start rootd, and run " + fmt.Sprintf(readmitHint, c.self.name),
		}
	}
	if err := c.saveState(filepath.Join(c.o.Dir.Path, repair.Kept, differingStateName)); err != nil {
		c.self.logger.Warn("state not kept for a bug report", "error", err)
	}
	return fmt.Errorf("%w: this server's %s", ErrRestart, why)
}

func (c *Cluster) saveState(path string) error {
	state, err := c.FSM.Freeze()
	if err != nil {
		return err
	}
	defer state.Release()
	file, err := safefs.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC|safefs.NoFollow, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(state.Write(file), file.Close()); err != nil {
		return errors.Join(err, safefs.Remove(path)) // the new log needs the room
	}
	return nil
}

// followRepair records the end of a repair, and forgets it when the operator has removed the old files. It has a goroutine of its own,
// because the disk may hang.
func (c *Cluster) followRepair(ctx context.Context) error {
	for repair := c.repair.Load(); repair != nil; {
		pause := checkEvery
		if repair.Unfinished() {
			pause = followEvery
		}
		if !wait.For(ctx, pause) {
			break
		}
		next := c.nextRepairStep(repair)
		if !c.repair.CompareAndSwap(repair, next) {
			break // another repair has begun
		}
		repair = next
	}
	return nil
}

func (c *Cluster) nextRepairStep(repair *datadir.Repair) *datadir.Repair {
	if !repair.Unfinished() {
		return c.o.Dir.LastRepair()
	}
	if c.Behind() || repair.Step == datadir.RepairWaiting {
		return repair
	}
	done := *repair
	done.Step = datadir.RepairDone
	if err := c.o.Dir.SaveRepair(&done); err != nil {
		c.self.logger.Debug("end of the repair not recorded", "error", err)
		return repair
	}
	c.self.logger.Info("repair finished", "reason", string(done.Cause))
	return &done
}

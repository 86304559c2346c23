package replica

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
)

// damagedHint is what to do about a damaged log.
const damagedHint = "move the raft directory away and restart; then run rootctl member readmit on another member, or, if there is none, restore a backup"

// replayBatch is how many entries are applied at a time.
const replayBatch = 256

// recovered is the result of a recovery.
type recovered struct {
	snapshot uint64 // index of the snapshot restored, 0: none
	entries  uint64 // replayed
	sole     bool   // this member is the only voter
}

// recoverState restores the newest snapshot and applies the log up to the last entry that is known to be committed. It needs no other
// member.
//
// The only voter commits an entry by writing it, so its whole log is committed. Otherwise the log itself has the index (commitLog).
func recoverState(s *stores, o Options) (recovered, error) {
	var rec recovered
	conf, err := restoreNewest(s, o, &rec)
	if err != nil {
		return rec, err
	}
	first, last := s.disk.bounds()
	if last > rec.snapshot && first > rec.snapshot+1 {
		return rec, fmt.Errorf("recover %s: %w: the log begins at index %d, but the newest snapshot ends at %d: "+
			"restore the missing snapshot, or %s", o.Dir, ErrDamaged, first, rec.snapshot, damagedHint)
	}
	commit, err := s.log.load()
	if err != nil {
		return rec, err
	}
	commit = max(commit, min(o.Applied, last))
	re := replay{s: s, fsm: o.FSM, rec: &rec, conf: conf}
	if err := re.run(rec.snapshot+1, commit, true); err != nil {
		return rec, err
	}
	tail := max(commit, rec.snapshot) + 1
	if err := re.run(tail, last, false); err != nil {
		return rec, err
	}
	servers := fsm.ConfigurationOf(0, re.conf)
	rec.sole = servers.OnlyVoter(o.ID)
	if rec.sole {
		err = re.run(tail, last, true)
	}
	return rec, err
}

// restoreNewest restores the newest snapshot, if there is one, and returns its configuration. It never falls back to an older one: the log
// may not reach back to it.
func restoreNewest(s *stores, o Options, rec *recovered) (raft.Configuration, error) {
	metas, err := s.snapshots.List()
	if err != nil {
		return raft.Configuration{}, fmt.Errorf("list snapshots in %s: %w", o.Dir, err)
	}
	if len(metas) == 0 {
		return raft.Configuration{}, nil
	}
	m := metas[0]
	if o.FSM.View().State().Index >= m.Index {
		rec.snapshot = m.Index
		return m.Configuration, nil
	}
	_, source, err := s.snapshots.Open(m.ID)
	if err == nil {
		err = o.FSM.Restore(source)
	}
	if err != nil {
		if !errors.Is(err, fsm.ErrTooNew) && !errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w: %w; %s", ErrDamaged, err, damagedHint)
		}
		return raft.Configuration{}, fmt.Errorf("snapshot %s in %s: %w", m.ID, o.Dir, err)
	}
	rec.snapshot = m.Index
	return m.Configuration, nil
}

// replay reads the log.
type replay struct {
	s    *stores
	fsm  *fsm.FSM
	rec  *recovered
	conf raft.Configuration // the latest one in the log
}

// run reads the entries from first to last, and applies them if apply is set.
func (r *replay) run(first, last uint64, apply bool) error {
	batch := make([]*raft.Log, 0, replayBatch)
	flush := func() {
		if len(batch) > 0 {
			r.fsm.ApplyBatch(batch)
			r.rec.entries += uint64(len(batch))
			batch = batch[:0]
		}
	}
	for i := first; i <= last; i++ {
		l := new(raft.Log)
		if err := r.s.log.GetLog(i, l); err != nil {
			return fmt.Errorf("read entry %d of raft log %s: %w: %w", i, r.s.path, ErrDamaged, err)
		}
		if l.Type == raft.LogConfiguration {
			r.conf = raft.DecodeConfiguration(l.Data)
		}
		if apply && changesState(l) {
			if batch = append(batch, l); len(batch) == replayBatch {
				flush()
			}
		}
	}
	flush()
	return nil
}

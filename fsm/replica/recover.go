package replica

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
)

// replayBatch is how many entries are applied at a time.
const replayBatch = 256

// recovered is the result of a recovery.
type recovered struct {
	snapshot uint64 // index of the snapshot restored, 0: none
	entries  uint64 // replayed
	sole     bool   // this member is the only voter
}

// recoverState restores the newest snapshot and applies the log up to the last entry that is known to be committed. It needs no other
// member. [verify] has checked the log, and a damaged snapshot is not restored, so damage leaves the state machine unchanged.
//
// The only voter commits an entry by writing it, so its whole log is committed. Otherwise the log itself has the index (commitLog).
func recoverState(s *stores, o Options) (recovered, error) {
	var rec recovered
	conf, err := restoreNewest(s, o, &rec)
	if err != nil {
		return rec, err
	}
	_, last := s.disk.bounds()
	commit := min(max(s.log.persisted(), o.Applied), last)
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
	if err := s.snapshots.restore(m.ID, o.FSM); err != nil {
		return raft.Configuration{}, withEvidence(err, s.log.persisted())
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
			return fmt.Errorf("replay Raft log %s: %w", r.s.path, err)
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

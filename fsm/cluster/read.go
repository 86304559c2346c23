package cluster

import (
	"context"
	"time"
)

// catchUpWithin is how long [Log.Sync] waits.
const catchUpWithin = 3 * time.Second

// Sync returns nil when the view shows every change that was acknowledged before the call. It waits a few seconds at most.
func (l *Log) Sync(ctx context.Context) error {
	if l.calls == nil || l.replica.IsLeader() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	leader, err := callStats.AskLeader(ctx, l.calls, None{})
	if err != nil {
		return err
	}
	return l.replica.WaitApplied(ctx, leader.LastIndex)
}

// CatchUp is [Log.Sync] for callers that go on with the old view if it fails.
func (l *Log) CatchUp(ctx context.Context) {
	if err := l.Sync(ctx); err != nil {
		l.logger.Debug("not caught up with the leader", "error", err)
	}
}

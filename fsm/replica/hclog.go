package replica

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// hcLog is the logger that Raft needs, on top of slog. Keys become snake_case. The methods that Raft does not call do nothing.
type hcLog struct {
	hclog.Logger
	log *slog.Logger
}

func newHCLog(l *slog.Logger) hclog.Logger {
	return &hcLog{hclog.NewNullLogger(), l.With("component", "raft")}
}

// retried are errors of Raft and its autopilot that each restart of a member causes, and that end by themselves. A member that stays away
// is reported by the cluster.
var retried = []string{
	"failed to heartbeat to", "failed to appendEntries to", "failed to pipeline appendEntries", "failed to start pipeline replication to",
	"failed to make requestVote RPC", "peer has newer term, stopping replication", "Error when computing next state",
}

func (h *hcLog) Log(level hclog.Level, msg string, args ...any) {
	l, ok := map[hclog.Level]slog.Level{
		hclog.Error: slog.LevelError, hclog.Warn: slog.LevelWarn, hclog.Info: slog.LevelInfo, hclog.Trace: slog.LevelDebug - 4,
	}[level]
	if !ok || msg == "skipping application of old log" { // expected after each start, see recover.go
		l = slog.LevelDebug
	}
	if slices.Contains(retried, msg) {
		l = slog.LevelWarn
	}
	if ctx := context.Background(); h.log.Enabled(ctx, l) {
		h.log.Log(ctx, l, msg, attrs(args)...)
	}
}

func attrs(args []any) []any {
	out := make([]any, 0, len(args))
	for i := 0; i+1 < len(args); i += 2 {
		key := strings.ReplaceAll(fmt.Sprint(args[i]), "-", "_")
		v := args[i+1]
		if f, ok := v.(hclog.Format); ok && len(f) > 0 {
			v = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		out = append(out, slog.Any(key, v))
	}
	return out
}

func (h *hcLog) Trace(msg string, args ...any) { h.Log(hclog.Trace, msg, args...) }
func (h *hcLog) Debug(msg string, args ...any) { h.Log(hclog.Debug, msg, args...) }
func (h *hcLog) Info(msg string, args ...any)  { h.Log(hclog.Info, msg, args...) }
func (h *hcLog) Warn(msg string, args ...any)  { h.Log(hclog.Warn, msg, args...) }
func (h *hcLog) Error(msg string, args ...any) { h.Log(hclog.Error, msg, args...) }
func (h *hcLog) Named(string) hclog.Logger     { return h }
func (h *hcLog) With(args ...any) hclog.Logger { return &hcLog{h.Logger, h.log.With(attrs(args)...)} }

package swarm

import (
	"bufio"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"sync"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/vl1"
)

const (
	traceEvery = 100   // ms between two checks of the clients' paths, which can change without any packet
	traceHeard = 5_000 // ms between two "hears" lines of a client
)

// using is the path that a client uses to a root.
type using struct {
	at    netip.AddrPort
	heard int64 // value of the last "hears" line
}

// trace is the file of -trace. It has one line for each event between a client and a root:
//
//	TIME CLIENT FAMILY ROOT EVENT ENDPOINT VALUE
//
// TIME is in ms since 1970. "answered": the root answered a HELLO, and VALUE is the latency in ms. "redirected": it sent the client to
// ENDPOINT, and VALUE is the priority of the path. "refused": the client ignored a push that came too soon. "uses": the client now sends to
// ENDPOINT, or nowhere ("-"). "hears": the client last received from ENDPOINT at time VALUE. "served": the client is served again at
// ENDPOINT, VALUE ms after the action fail.
type trace struct {
	mu   sync.Mutex // guards what follows
	file *os.File
	w    *bufio.Writer
}

func newTrace(name string) (*trace, error) {
	if name == "" {
		return nil, nil
	}
	f, err := os.Create(name)
	if err != nil {
		return nil, fmt.Errorf("-trace: %w", err)
	}
	return &trace{file: f, w: bufio.NewWriterSize(f, 1<<16)}, nil
}

func (t *trace) line(now int64, c *client.Client, root vl1.Address, event string, at netip.AddrPort, value int64) {
	where := "-"
	if at.IsValid() {
		where = at.String()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	_, _ = fmt.Fprintln(t.w, now, c.Address(), c.Family(), root, event, where, value) // close reports write errors
}

// flush lets others read what was written so far.
func (t *trace) flush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	_ = t.w.Flush() // close reports write errors
}

func (t *trace) close() error {
	if t == nil {
		return nil
	}
	if err := errors.Join(t.w.Flush(), t.file.Close()); err != nil {
		return fmt.Errorf("-trace: %w", err)
	}
	return nil
}

func (s *shard) traceNotice(c *client.Client, n client.Notice) {
	if event := map[client.NoticeKind]string{client.Answered: "answered", client.Redirected: "redirected", client.PushRefused: "refused"}[n.Kind]; event != "" {
		s.trace.line(s.env.Now, c, n.Peer, event, n.At, n.Value)
	}
}

// tracePaths traces the clients whose path has changed since the last call.
func (s *shard) tracePaths() {
	if s.trace == nil || s.env.Now < s.nextTrace {
		return
	}
	s.nextTrace = s.env.Now + traceEvery
	for _, m := range s.members {
		if m.uses == nil {
			m.uses = make([]using, len(s.traffic.roots))
		}
		for i, root := range s.traffic.roots {
			u := &m.uses[i]
			at, heard := m.c.Route(root, s.env.Now)
			if at != u.at {
				*u = using{at: at}
				s.trace.line(s.env.Now, m.c, root, "uses", at, 0)
			}
			if heard > 0 && heard >= u.heard+traceHeard {
				u.heard = heard
				s.trace.line(s.env.Now, m.c, root, "hears", at, heard)
			}
		}
	}
	s.trace.flush()
}

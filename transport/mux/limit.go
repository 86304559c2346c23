package mux

import (
	"sync"
	"time"

	"github.com/rootd/rootd/transport/pki"
)

// quota limits a number in total and per source address.
type quota struct {
	total, each int

	mu   sync.Mutex // guards the following fields
	all  int
	held map[string]int // by source, without zeros
}

// take counts one more and returns false if the limit is reached.
func (q *quota) take(source string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.all >= q.total || q.held[source] >= q.each {
		return false
	}
	q.all++
	q.held[source]++
	return true
}

// release undoes a take.
func (q *quota) release(source string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.all--
	if q.held[source]--; q.held[source] == 0 {
		delete(q.held, source)
	}
}

func (q *quota) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.all
}

// logKey identifies a log message about a member.
type logKey struct {
	member pki.MemberID
	code   Code
}

// throttle limits repeated log messages, because a removed member may reconnect every second.
type throttle struct {
	mu   sync.Mutex
	last map[logKey]time.Time
}

const (
	logEvery   = 10 * time.Minute
	maxLogKeys = 256
)

// allow reports whether the message should be logged now.
func (t *throttle) allow(c logKey, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, ok := t.last[c]; ok && now.Sub(at) < logEvery {
		return false
	}
	if len(t.last) >= maxLogKeys {
		clear(t.last)
	}
	t.last[c] = now
	return true
}

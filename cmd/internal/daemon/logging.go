package daemon

import (
	"bytes"
	"io"
	"log/slog"
	"sync/atomic"
	"time"
)

func newLogger(c LogConfig, w io.Writer) *slog.Logger {
	o := &slog.HandlerOptions{Level: c.Level}
	if c.Format == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

const (
	outputLines = 4096        // lines that may wait for a slow reader
	flushWithin = time.Second // how long rootd waits for the reader at exit
)

// output writes to standard error without ever waiting for it. Standard error is often a pipe: when its reader stalls or
// ends, rootd goes on serving. While the queue is full, lines are lost. Their number is logged when the reader is back.
type output struct {
	to    io.Writer
	log   *slog.Logger
	lines chan []byte
	lost  atomic.Uint64
	stop  chan struct{}
	done  chan struct{}
}

// newOutput begins to write to w. The caller closes it.
func newOutput(w io.Writer, c LogConfig) *output {
	o := &output{to: w, log: newLogger(c, w), lines: make(chan []byte, outputLines), stop: make(chan struct{}), done: make(chan struct{})}
	go o.run()
	return o
}

// Write implements [io.Writer]. Any goroutine may call it at any time.
func (o *output) Write(line []byte) (int, error) {
	select {
	case o.lines <- bytes.Clone(line):
	default:
		o.lost.Add(1)
	}
	return len(line), nil
}

func (o *output) run() {
	defer close(o.done)
	for {
		select {
		case line := <-o.lines:
			o.pass(line)
		case <-o.stop:
			for len(o.lines) > 0 {
				o.pass(<-o.lines)
			}
			return
		}
	}
}

func (o *output) pass(line []byte) {
	_, _ = o.to.Write(line) // nowhere to report that the reader is gone
	if n := o.lost.Swap(0); n > 0 {
		o.log.Warn("log lines lost", "lines", n, "reason", "the reader of standard error was too slow")
	}
}

// close writes what is in the queue, unless the reader stalls.
func (o *output) close() {
	close(o.stop)
	select {
	case <-o.done:
	case <-time.After(flushWithin):
	}
}

// Package swarm simulates many ZeroTier clients in one process, on real sockets. [Command] is the program rootswarm, and
// [Start] is for other programs.
//
// Every client is a [client.Client], a model of a real client of a given release. The swarm gives them sockets, a clock and traffic. It
// reports rates, loss, latency, the longest time without an answer, and how soon clients are served again after an outage.
//
// # Goroutines
//
// The clients are split into shards. Each [shard] has one goroutine, a few sockets, and one mutex for the state of its clients.
package swarm

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
)

const (
	exitLimit = 1
	exitError = 2
)

// Command runs rootswarm, and returns its exit code.
func Command(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	if len(args) > 0 && args[0] == "flood" {
		return floodCommand(ctx, args[1:], stdout, stderr)
	}
	cfg, err := parseFlags(args, stderr)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	if err != nil {
		fmt.Fprintf(stderr, "rootswarm: %v\nhint: rootswarm -h lists the flags\n", err)
		return exitError
	}
	var bad []string
	if cfg.listOnly {
		err = cfg.list(stdout, stderr)
	} else {
		bad, err = swarmRun(ctx, cfg, stdout, stderr)
	}
	if err != nil {
		fmt.Fprintln(stderr, "rootswarm:", err)
		return exitError
	}
	for _, b := range bad {
		fmt.Fprintln(stderr, "rootswarm: limit exceeded:", b)
	}
	if len(bad) > 0 {
		return exitLimit
	}
	return 0
}

// swarmRun prints the report and returns the limits that were exceeded.
func swarmRun(ctx context.Context, cfg *config, stdout, stderr io.Writer) ([]string, error) {
	ids, err := cfg.loadOrMake(stderr)
	if err != nil {
		return nil, err
	}
	s, err := newSwarm(cfg, ids)
	if err != nil {
		return nil, err
	}
	out := stdout
	if cfg.json {
		out = stderr
	}
	if cfg.quiet {
		out = io.Discard
	}
	t := &table{w: out, warnings: stderr}
	r, err := s.run(ctx, t.line)
	if err != nil {
		return nil, err
	}
	if r.Overload != "" {
		fmt.Fprintln(stderr, "rootswarm: warning:", r.Overload)
	}
	if cfg.json {
		e := json.NewEncoder(stdout)
		e.SetIndent("", "  ")
		err = e.Encode(r)
	} else {
		r.print(stdout)
	}
	return r.verdict(cfg), err
}

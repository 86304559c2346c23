package world

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/rootd/rootd/snapshot/restore"
)

// commandLine are the arguments of rootctl.
type commandLine []string

// value returns the last value of a flag, or "".
func (args commandLine) value(flag string) (value string) {
	for i, arg := range args {
		if after, found := strings.CutPrefix(arg, flag+"="); found {
			value = after
		} else if arg == flag && i+1 < len(args) {
			value = args[i+1]
		}
	}
	return value
}

// backup returns the backup that a restore names, or "".
func (args commandLine) backup() string {
	if args[0] == "restore" && len(args) > 1 && !strings.HasPrefix(args[1], "-") {
		return args[1]
	}
	return args.value("--from")
}

// complaint returns the error and its hint, or "" if the command has succeeded.
func (o commandResult) complaint() string {
	if o.code == 0 {
		return ""
	}
	// Notes come first, and may name other commands.
	return strings.TrimSpace(o.stderr[max(0, strings.LastIndex(o.stderr, "rootctl: ")):])
}

// rootctl runs a command as an operator does in a shell on this machine.
func (c *container) rootctl(args ...string) commandResult {
	shell := &incarnation{host: c.host} // its sockets do not end with rootd
	return c.runRootctl(c.d.Context(), shell, "", args)
}

// mustRootctl is rootctl for a command that has no reason to fail. It decodes the output into result, unless that is nil.
func (c *container) mustRootctl(result any, args ...string) {
	c.d.Helper()
	o := c.rootctl(args...)
	if o.code != 0 {
		c.d.Fatalf("%s: rootctl %s: %s", c.name, strings.Join(args, " "), o.stderr)
	}
	if result != nil {
		c.d.must(json.Unmarshal([]byte(o.stdout), result))
	}
}

// runRootctl runs the real rootctl. If that has begun a new epoch, it compares the plan that was printed with the model.
func (c *container) runRootctl(ctx context.Context, process *incarnation, stdin string, args commandLine) commandResult {
	return c.converse(ctx, process, &dialogue{input: strings.NewReader(stdin)}, args)
}

// converse is runRootctl with an operator who may answer prompts.
func (c *container) converse(ctx context.Context, process *incarnation, with *dialogue, args commandLine) commandResult {
	before := c.storedEpoch()
	o := process.runRootctl(ctx, c.proberIdentity, terminal{input: with, isInteractive: with.input == nil, screen: &with.screen}, args)
	mayRestore := args[0] == "restore" || args[0] == "recover" || args.value("--from") != ""
	if !mayRestore || c.storedEpoch() == before || ctx.Err() != nil {
		return o
	}
	var printed struct {
		Plan   *restore.Plan
		Others []restore.Other
	}
	if err := json.Unmarshal([]byte(o.stdout), &printed); err != nil || printed.Plan == nil || o.code != 0 {
		c.d.Errorf("%s: rootctl %q has begun a new epoch, but does not say so: %+v", c.name, args, o)
		return o
	}
	c.d.checkRestore(c, args, printed.Plan, printed.Others)
	c.d.checkAgreed(with, printed.Plan, printed.Others)
	return o
}

package procs

import (
	"context"
)

// TB is the part of [testing.TB] that this package needs.
type TB interface {
	Helper()
	Cleanup(func())
	Context() context.Context
	TempDir() string
	Failed() bool
	Logf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// StartTest starts the command and kills it at the end of the test. If the test failed, the output is logged.
func StartTest(t TB, c Command) *Process {
	t.Helper()
	p, err := Start(c)
	if err != nil {
		t.Fatalf("%v", err)
		return nil
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("output of %s:\n%s", p.name, p.Output())
		}
	})
	return p
}

// MemberTest returns a member with its own data directory, not started. It is killed at the end of the test. If the test failed, the
// output of its last run is logged.
func MemberTest(t TB, binary string, args ...string) *Member {
	t.Helper()
	m, err := NewMember(binary, t.TempDir())
	if err != nil {
		t.Fatalf("%v", err)
		return nil
	}
	m.Args = args
	t.Cleanup(func() {
		m.Kill()
		if t.Failed() && m.proc != nil {
			t.Logf("output of %s:\n%s", m.proc.name, m.proc.Output())
		}
	})
	return m
}

package testenv

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const (
	oneVariable   = "ROOTD_ZEROTIER_ONE"
	otherVariable = "ROOTD_ZEROTIER_OTHER"

	// leftOutVariable names a file that gets a line for each test that lacks a real client. make nightly prints it.
	leftOutVariable = "ROOTD_TEST_LEFT_OUT"
)

// NamedTB is a [TB] that has a name.
type NamedTB interface {
	TB
	Name() string
}

// Clients are the absolute paths of two zerotier-one programs. They are the same if the machine has only one.
//
// Start them only in a network namespace that has no route out: a client contacts ZeroTier's roots, and creates interfaces.
type Clients struct{ One, Other string }

// ZeroTier returns the real clients: those in ROOTD_ZEROTIER_ONE and ROOTD_ZEROTIER_OTHER, or else the zerotier-one in PATH.
// If there is none, the test is skipped.
func ZeroTier(t NamedTB) Clients {
	t.Helper()
	clients := findClients(t)
	if clients.One == "" {
		noteLeftOut(t, "skipped: there is no zerotier-one")
		t.Skipf("cannot run this test: zerotier-one is not in PATH, and %s is not set", oneVariable)
	}
	return clients
}

// OptionalZeroTier is [ZeroTier] for a test that can do a part of its work without a client. It returns "" if there is none.
func OptionalZeroTier(t NamedTB) string {
	t.Helper()
	clients := findClients(t)
	if clients.One == "" {
		noteLeftOut(t, "ran without real clients: there is no zerotier-one")
	}
	return clients.One
}

// ZeroTierController returns a zerotier-one that has the network controller. Since version 1.16, a default build has none.
// If there is no such program, the test is skipped.
func ZeroTierController(t NamedTB) string {
	t.Helper()
	clients := ZeroTier(t)
	for _, path := range []string{clients.One, clients.Other} {
		// Asking the program would mean starting it. Only the controller has the paths of its API.
		program, err := os.ReadFile(path)
		if err != nil {
			t.Fatalf("cannot read the real client: %v", err)
		}
		if bytes.Contains(program, []byte("/controller/network")) {
			return path
		}
	}
	noteLeftOut(t, "skipped: zerotier-one has no controller")
	t.Skipf("cannot run this test: %s has no controller; name a zerotier-one before 1.16 in %s", clients.One, oneVariable)
	return ""
}

// findClients fails the test if a variable names no program, because a skip would hide the mistake.
func findClients(t TB) Clients {
	t.Helper()
	one, other := os.Getenv(oneVariable), os.Getenv(otherVariable)
	if one == "" && other == "" {
		if _, err := exec.LookPath("zerotier-one"); err != nil {
			return Clients{}
		}
		one = "zerotier-one"
	}
	absolute := func(name string) string {
		path, err := exec.LookPath(name)
		if err == nil {
			path, err = filepath.Abs(path)
		}
		if err != nil {
			t.Fatalf("cannot use the real client: %v; correct %s or %s", err, oneVariable, otherVariable)
		}
		return path
	}
	return Clients{One: absolute(cmp.Or(one, other)), Other: absolute(cmp.Or(other, one))}
}

func noteLeftOut(t NamedTB, how string) {
	t.Helper()
	path := os.Getenv(leftOutVariable)
	if path == "" {
		return
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err == nil {
		_, err = fmt.Fprintln(file, t.Name(), how)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		t.Fatalf("cannot record that this test is left out: %v", err)
	}
}

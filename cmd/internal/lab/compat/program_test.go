// Package compat_test uses the former import paths as other programs do. make api checks that their names stay; these tests check
// that they work.
package compat_test

import (
	"context"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

func TestProgramOfAnOlderVersion(t *testing.T) {
	const identity = "c3a4c592af:0:341d46b360bec335be58393a053a9ffa8704441110b65503c3753c6936892648" +
		"6435b81e788a8e2324c4fbe28f59bc5ed1c327d53f453d8726f52bf1168fe585"
	bin := procs.Build(t, "../../../rootd", "./testdata/backup")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	member := procs.MemberTest(t, filepath.Join(bin, "rootd"))
	if err := member.Start(); err != nil {
		t.Fatal(err)
	}
	if err := member.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}

	archive := filepath.Join(t.TempDir(), "archive.tar")
	got, err := exec.CommandContext(ctx, filepath.Join(bin, "backup"), member.Socket(), identity, archive).CombinedOutput()
	const want = "imported 1: c3a4c592af\narchived c3a4c592af, same key: true\n"
	if err != nil || string(got) != want {
		t.Errorf("backup printed %q, %v; want %q", got, err, want)
	}
}

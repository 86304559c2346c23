//go:build !linux

package drill

import (
	"errors"
	"os/exec"
)

// Isolated needs Linux.
func Isolated(*exec.Cmd) error {
	return errors.New("a drill needs a network namespace: run it on Linux; rootctl backup verify checks a backup anywhere")
}

func loopback() error { return nil }

//go:build !linux

package drill

import (
	"errors"
	"os/exec"
)

// Isolated needs Linux.
func Isolated(*exec.Cmd) error {
	return errors.New("a drill needs a network namespace: run it on Linux; rootctl snapshot verify checks an archive anywhere")
}

func loopback() error { return nil }

// Package cli has what the command lines of the labs have in common.
package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
)

// ErrUsage is wrapped by the errors of a wrong command line.
var ErrUsage = errors.New("wrong usage")

// UsageError marks an error in the command line of a lab. It returns [flag.ErrHelp] as it is.
func UsageError(lab string, err error) error {
	if errors.Is(err, flag.ErrHelp) {
		return err
	}
	return fmt.Errorf("%w: %w; see netns %s -help", ErrUsage, err, lab)
}

// Parse parses the flags. For -help, it prints the usage and the flags to help, and returns [flag.ErrHelp].
func Parse(flags *flag.FlagSet, args []string, usage string, help io.Writer) error {
	flags.SetOutput(io.Discard)
	err := flags.Parse(args)
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(help, usage, "\nFlags:\n")
		flags.SetOutput(help)
		flags.PrintDefaults()
	}
	return err
}

// Bin returns the absolute path of a directory that must have some programs.
func Bin(dir string, programs ...string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	for _, name := range programs {
		if _, err := exec.LookPath(filepath.Join(dir, name)); err != nil {
			return "", fmt.Errorf("%s has no %s: run make build, or give -bin", dir, name)
		}
	}
	return dir, nil
}

// Clients returns the absolute paths of zerotier-one programs.
func Clients(names []string) (paths []string, err error) {
	for _, name := range names {
		path, err := exec.LookPath(name)
		if err != nil {
			return nil, fmt.Errorf("the client %s is not a program; flags must come before the clients", name)
		}
		path, err = filepath.Abs(path)
		if err != nil {
			return nil, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}

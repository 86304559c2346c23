package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// newFindings returns the findings that the work tree around dir has, and the base commit has not.
func newFindings(dir, base string, rules []rule) ([]finding, error) {
	top, err := git(dir, "rev-parse", "--show-toplevel")
	if err != nil {
		return nil, fmt.Errorf("the check needs the history to tell new code from old: run it in a git clone: %w", err)
	}
	root := strings.TrimSpace(top)
	if err := checkBase(root, base); err != nil {
		return nil, err
	}
	old, err := findAtBase(root, base, rules)
	if err != nil {
		return nil, err
	}
	current, err := findInWorkTree(root, base, rules)
	if err != nil {
		return nil, err
	}
	return added(old, current), nil
}

func checkBase(root, base string) error {
	if _, err := git(root, "cat-file", "-e", base+"^{commit}"); err == nil {
		return nil
	}
	if shallow, _ := git(root, "rev-parse", "--is-shallow-repository"); strings.TrimSpace(shallow) == "true" {
		return fmt.Errorf("this clone is shallow and lacks commit %s, which marks the old code: run git fetch --unshallow", base)
	}
	return fmt.Errorf("this repository lacks commit %s, which marks the old code: fetch it, or name another one with -base", base)
}

// findAtBase reads the old versions of the files that were changed or deleted since.
func findAtBase(root, base string, rules []rule) (all []finding, err error) {
	names, err := goFiles(root, "diff", "--name-only", "--no-renames", "--diff-filter=DM", base)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		source, err := git(root, "cat-file", "blob", base+":"+name)
		if err != nil {
			return nil, err
		}
		found, err := find(name, []byte(source), rules)
		if err != nil {
			return nil, fmt.Errorf("commit %s: %w", base, err)
		}
		all = append(all, found...)
	}
	return all, nil
}

// findInWorkTree reads the files that were changed or added since the base, whether they are committed or not.
func findInWorkTree(root, base string, rules []rule) (all []finding, err error) {
	changed, err := goFiles(root, "diff", "--name-only", "--no-renames", base)
	if err != nil {
		return nil, err
	}
	untracked, err := goFiles(root, "ls-files", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(changed, untracked) {
		source, err := os.ReadFile(filepath.Join(root, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		found, err := find(name, source, rules)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// goFiles runs a command of git that lists files.
func goFiles(root string, args ...string) ([]string, error) {
	names, err := git(root, append(args, "-z", "--", "*.go")...)
	return strings.FieldsFunc(names, func(r rune) bool { return r == 0 }), err
}

func git(dir string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("git", args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

package safefs

import (
	"errors"
	"io/fs"
	"os"
)

// Windows has no root, so every function of this package is that of package os.

// NoFollow has no effect on Windows.
const NoFollow = 0

const onlyDirectory = 0

// HasHardLinks returns false.
func HasHardLinks(fs.FileInfo) bool { return false }

func ownerOf(fs.FileInfo) account                        { return account{} }
func (account) name() string                             { return "" }
func withName(file *os.File, _ string) (*os.File, error) { return file, nil }
func renameAt(_, _ entry) error                          { return errors.ErrUnsupported }
func linkAt(_, _ entry) error                            { return errors.ErrUnsupported }

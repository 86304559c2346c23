package datadir

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
)

// No member runs on Windows. There, rootctl only reads and writes single files, such as planets and identities. The permissions of the
// directory decide who may open them.

// TryLock returns [errors.ErrUnsupported].
func TryLock(*os.File) (bool, error) { return false, errors.ErrUnsupported }

func currentUser() string {
	if u, err := user.Current(); err == nil {
		return u.Username
	}
	return "this user"
}

func ownerName(string) string { return "another user" }

// OpenToOthers reports whether users other than its owner may open a file.
func OpenToOthers(fs.FileInfo) bool { return false }

func mayRead(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func mayWrite(path string) error   { return mayRead(path) }
func giveToOwner(*os.File, string) {}
func giveAllToOwner(string)        {}

// SyncDir does nothing: the system has no such call.
func SyncDir(string) error { return nil }

package datadir

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/rootd/rootd/transport/safefs"
)

// FileToken has the token of the HTTP API for front ends. zerotier-one uses the same file name.
const FileToken = "authtoken.secret"

const tokenLen = 24

// Token returns the token of the HTTP API for front ends. An existing file takes precedence. Otherwise it derives the token from the root's
// secret and writes the file. So all members have the same token, and a front end can use any of them.
func (d *Dir) Token() (string, error) {
	path := filepath.Join(d.Path, FileToken)
	b, err := safefs.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return "", Explain(path, err)
	default:
		if b = bytes.TrimSpace(b); len(b) == 0 {
			return "", &Error{Path: path, Err: ErrBroken, Why: "is empty", Fix: "write a token into it, or remove it to get a new one"}
		}
		return string(b), nil
	}
	b, err = hkdf.Key(sha256.New, []byte(d.Identity.SecretString()), nil, "rootd front ends", tokenLen)
	if err != nil {
		return "", err
	}
	for i, v := range b {
		b[i] = "0123456789abcdefghijklmnopqrstuvwxyz"[v%36]
	}
	return string(b), CreateFile(path, b, 0o600) // no line end: some front ends would send it
}

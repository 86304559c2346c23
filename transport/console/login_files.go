package console

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/safefs"
)

// storedLogin is the file of a login by link. Its name is the hash of the cookie, so the file itself logs nobody in.
type storedLogin struct {
	User    string           `json:"user"`
	Role    string           `json:"role"`
	Parent  admin.Credential `json:"parent,omitzero"`
	Expires time.Time        `json:"expires"`
}

func (l *Logins) fileOf(key [32]byte) string {
	return filepath.Join(l.o.Directory, hex.EncodeToString(key[:]))
}

// store writes the file of a login. After a failure the login still works until the next restart.
func (l *Logins) store(key [32]byte, s *session) {
	if l.o.Directory == "" {
		return
	}
	text, _ := json.Marshal(storedLogin{User: s.user, Role: s.rights.Role, Parent: s.parent, Expires: s.expires}) // plain data
	err := safefs.MkdirAll(l.o.Directory, 0o700)
	if err == nil {
		err = safefs.WriteFile(l.fileOf(key), text, 0o600)
	}
	if err != nil {
		l.log.Warn("a login to the console will not survive a restart", "error", err)
	}
}

// removeStored removes the file of a login.
func (l *Logins) removeStored(key [32]byte) error {
	if l.o.Directory == "" {
		return nil
	}
	if err := safefs.Remove(l.fileOf(key)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// readStored returns the stored logins. It removes the files that are expired or damaged.
func (l *Logins) readStored() map[[32]byte]*session {
	sessions := map[[32]byte]*session{}
	if l.o.Directory == "" {
		return sessions
	}
	entries, _ := safefs.ReadDir(l.o.Directory) // it does not exist before the first login
	for _, entry := range entries {
		decoded, err := hex.DecodeString(entry.Name())
		if err != nil || len(decoded) != 32 {
			continue
		}
		key := [32]byte(decoded)
		text, err := safefs.ReadFile(l.fileOf(key))
		if err != nil {
			continue
		}
		var stored storedLogin
		err = json.Unmarshal(text, &stored)
		rights := &admin.Rights{Role: stored.Role}
		if err != nil || rights.Check() != nil || !time.Now().Before(stored.Expires) {
			_ = l.removeStored(key) // it logs nobody in, and the next start tries again
			continue
		}
		sessions[key] = l.newSession(key, &session{user: stored.User, rights: rights, parent: stored.Parent}, stored.Expires)
	}
	return sessions
}

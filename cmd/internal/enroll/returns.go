package enroll

import (
	"context"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/wait"
)

const (
	keepEvery    = time.Second
	maxAddresses = 8 // of a token
)

// never is the expiry of a return token. It ends when its member is removed.
var never = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// Returns keeps the return file and the record of this member, and implements [cluster.ReturnTokens] for all members.
type Returns struct {
	cluster *cluster.Cluster
	records *records.Editor
	config  JoinConfig
	log     *slog.Logger

	own     *join.Token // of the return file; nil: none yet
	written string      // the text of that file
	failure atomic.Pointer[string]
}

// NewReturns returns a member's part. Call it before the cluster runs.
func NewReturns(c *cluster.Cluster, config JoinConfig, log *slog.Logger) *Returns {
	k := &Returns{cluster: c, records: records.NewEditor(c), config: config, log: log}
	c.SetReturnTokens(k)
	return k
}

func hashText(hash [32]byte) string { return hex.EncodeToString(hash[:]) }

// Places implements [cluster.ReturnTokens].
func (k *Returns) Places(s *fsm.State, r *join.Request, now time.Time) (all []cluster.Place) {
	for v := range records.Returns.All(records.In(s)) {
		if isFor(s, v, r, now) {
			all = append(all, cluster.Place{Name: v.Key, Reserved: v.Successor == hashText(r.KeyHash)})
		}
	}
	return all
}

// isFor reports whether a record is in force, and the machine has one of its tokens.
func isFor(s *fsm.State, v *records.Return, r *join.Request, now time.Time) bool {
	if !hasMember(s, v) && v.Successor != hashText(r.KeyHash) {
		return false
	}
	if subtle.ConstantTimeCompare([]byte(v.Secret), []byte(hashText(r.SecretHash))) == 1 {
		return true
	}
	t, known := s.Token(fsm.TokenID(r.Token)) // a revoked token is unknown
	if !known || v.JoinToken != r.Token || t.Terms.SecondCluster || now.UnixMilli() >= t.Expires {
		return false
	}
	return subtle.ConstantTimeCompare(t.SecretHash[:], r.SecretHash[:]) == 1
}

// hasMember is false after an operator has removed the member of a record.
func hasMember(s *fsm.State, v *records.Return) bool {
	return slices.ContainsFunc(s.Members, func(m fsm.Member) bool {
		key := hashText(m.KeyHash)
		return m.Name == v.Key && (key == v.Holder || key == v.Successor)
	})
}

// Reserve implements [cluster.ReturnTokens].
func (k *Returns) Reserve(ctx context.Context, lost *fsm.Member, successor fsm.KeyHash) error {
	return k.records.Edit(ctx, "reserve the place of a server", func(tx *records.Tx) error {
		v := records.Returns.Get(tx, lost.Name)
		if v == nil {
			return admin.Refuse("", "the server has withdrawn this token", "make a new one: rootctl token create")
		}
		next := *v
		next.Holder, next.Successor = hashText(lost.KeyHash), hashText(successor)
		records.Returns.Put(tx, &next)
		return nil
	})
}

// ListProblems returns why this member could not come back, if so.
func (k *Returns) ListProblems() []problem.Problem {
	if why := k.failure.Load(); why != nil {
		return problem.ReturnFileUnwritable.If("", *why)
	}
	return nil
}

// Run keeps the file and the record current until ctx ends.
func (k *Returns) Run(ctx context.Context) error {
	var given join.TokenID
	text, _ := k.config.ReadToken() // a member needs no token
	if token, err := join.ParseToken(text); err == nil {
		given = token.ID
	}
	for {
		s := k.records.State()
		if self, ok := s.Member(k.cluster.ID()); ok {
			k.note(k.keepFile(s, self))
			k.keepRecord(ctx, s, self, given)
		}
		if !wait.Tick(ctx, keepEvery) {
			return nil
		}
	}
}

func (k *Returns) note(err error) {
	if err == nil {
		k.failure.Store(nil)
		return
	}
	why := fmt.Sprintf("cannot write join.return_file: %v; make its directory writable for rootd", err)
	if k.failure.Swap(&why) == nil {
		k.log.Warn("cannot write join.return_file: make its directory writable for rootd", "error", err)
	}
}

// keepFile writes the return token with the present CA and addresses.
func (k *Returns) keepFile(s *fsm.State, self *fsm.Member) (err error) {
	path := k.config.ReturnFile
	if path == "" {
		return nil
	}
	ca, addresses := k.cluster.TokenAuthority(), returnAddresses(s, self)
	if k.own == nil {
		k.own = storedToken(path, records.Returns.Get(records.In(s), self.Name))
	}
	if k.own == nil {
		if k.own, err = join.NewToken(ca, never, addresses...); err != nil {
			return err
		}
	}
	k.own.CA, k.own.Addresses = ca, addresses
	text := k.own.Text() + "\n"
	if text == k.written && exists(path) {
		return nil
	}
	if err := safefs.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := datadir.WriteFile(path, []byte(text), 0o600); err != nil {
		return err
	}
	k.written = text
	return nil
}

// storedToken returns the token in a file, if the record has it. Another one is from another cluster or member.
func storedToken(path string, v *records.Return) *join.Token {
	text, _ := readToken(path) // a new one replaces a damaged one
	token, err := join.ParseToken(text)
	if err != nil || v == nil || v.Secret != hashText(token.SecretHash()) {
		return nil
	}
	return token
}

// returnAddresses returns those of the other members. A token needs at least one, so the only member names itself.
func returnAddresses(s *fsm.State, self *fsm.Member) (all []string) {
	for i := range s.Members {
		if m := &s.Members[i]; m.ID != self.ID && m.Address != "" && len(all) < maxAddresses {
			all = append(all, m.Address)
		}
	}
	switch {
	case len(all) > 0:
		return all
	case self.Address != "":
		return []string{self.Address}
	}
	return []string{"localhost:9995"}
}

// keepRecord writes this member's record, and deletes those of removed members.
func (k *Returns) keepRecord(ctx context.Context, s *fsm.State, self *fsm.Member, given join.TokenID) {
	if s.Feature() < fsm.RecordsLevel || s.StatusOf(self.ID) != fsm.StatusUp {
		return
	}
	want := &records.Return{Key: self.Name, Holder: hashText(self.KeyHash), JoinToken: given}
	if k.written != "" {
		want.Secret = hashText(k.own.SecretHash())
	}
	if want.Secret == "" && given == (join.TokenID{}) {
		want = nil
	}
	stored := records.Returns.Get(records.In(s), self.Name)
	if stored == want || stored != nil && want != nil && *stored == *want {
		return
	}
	err := k.records.Edit(ctx, "note how a server comes back", func(tx *records.Tx) error {
		for v := range records.Returns.All(tx) {
			if v.Key != self.Name && v.Successor == "" && !hasMember(tx.State, v) {
				records.Returns.Delete(tx, v.Key)
			}
		}
		if want == nil {
			records.Returns.Delete(tx, self.Name)
		} else {
			records.Returns.Put(tx, want)
		}
		return nil
	})
	if err != nil {
		k.log.Debug("the return of this member is not noted yet", "error", err)
	}
}

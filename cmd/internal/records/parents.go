package records

import (
	"context"
	"encoding/hex"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// JoinTokenParents have the credentials that have made join tokens. Invitations and webhooks hold their parents themselves.
var JoinTokenParents = declare(Bookkeeping, Collection[JoinTokenParent]{
	Name: "tokens.parents", Noun: "parent of join token", Level: fsm.RecordsLevel, Limit: 10 * fsm.MaxTokens,
})

// JoinTokenParent is the parent of a join token. Its key is the ID of the token.
type JoinTokenParent struct {
	Row
	Parent admin.Credential `json:"parent"`
	Noted  time.Time        `json:"noted"`
}

// ParentOf returns the credential of the caller, for something that it makes. The transaction fails if the credential was revoked. The
// result is zero for the unix socket, and below [fsm.RecordsLevel].
func ParentOf(ctx context.Context, tx *Tx) admin.Credential {
	caller, _ := admin.CallerOf(ctx)
	if tx.State.Feature() < fsm.RecordsLevel {
		return admin.Credential{}
	}
	if !IsValid(tx, tx.State, caller.Credential, time.UnixMilli(tx.State.Time)) {
		tx.fail(admin.Refuse("", caller.Credential.String()+" was revoked meanwhile", ""))
	}
	return caller.Credential
}

// IsValid reports whether a credential has neither expired nor been revoked. from has the records of the state.
func IsValid(from Source, s *fsm.State, c admin.Credential, now time.Time) bool {
	switch c.Kind {
	case admin.CredentialAPIToken:
		t := APITokens.Get(from, c.ID)
		return t != nil && now.Before(t.Expires)
	case admin.CredentialPerson:
		if strings.HasPrefix(c.ID, linkPrefix) {
			return c == LinkCredential(from, c.Name) && !BarredPeople.Has(from, c.Name)
		}
		account := Accounts.Get(from, c.ID)
		return account == nil || account.BarredAs == ""
	case admin.CredentialOperator:
		var key fsm.KeyHash
		decoded, _ := hex.DecodeString(c.ID) // a wrong one names no operator
		copy(key[:], decoded)
		_, listed := s.Operator(key, now.UnixMilli())
		return listed
	}
	return c.Kind == ""
}

package cluster

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
)

// tokenMembers is the maximum number of members whose addresses are in a token.
const tokenMembers = 3

func (j *JoinHandler) Tokens(context.Context) ([]admin.Token, error) {
	state := j.view.State()
	all := []admin.Token{}
	for i := range state.Tokens {
		all = append(all, describeToken(state, &state.Tokens[i], j.now()))
	}
	return all, nil
}

func describeToken(state *fsm.State, t *fsm.Token, now time.Time) admin.Token {
	a := admin.Token{ID: hex.EncodeToString(t.ID[:]), Note: t.Name, Created: millis(t.Created), Expires: millis(t.Expires), State: admin.TokenOpen}
	a.Uses, a.UsesLeft, a.SecondCluster = 1+int(t.Terms.MoreUses), 1+int(t.Terms.MoreUses-t.EarlierUses), t.Terms.SecondCluster
	if t.Member != 0 {
		a.Member = state.MemberName(t.Member)
	}
	switch {
	case t.Used != 0:
		a.State, a.Used, a.UsesLeft = admin.TokenUsed, millis(t.Used), 0
	case now.UnixMilli() >= t.Expires:
		a.State = admin.TokenExpired
	}
	return a
}

func (j *JoinHandler) CreateToken(ctx context.Context, r admin.TokenRequest) (*admin.NewToken, error) {
	const what = "create token"
	if err := j.network.checkAddress(what); err != nil {
		return nil, err
	}
	life := cmp.Or(time.Duration(r.Life)*time.Second, 24*time.Hour)
	if life < time.Minute || life > 365*24*time.Hour {
		return nil, admin.Refuse(what, fmt.Sprintf("a lifetime of %v is not between a minute and a year", life), "")
	}
	uses := cmp.Or(r.Uses, 1)
	if uses < 1 || uses > fsm.MaxTokenUses || uses > 1 && r.SecondCluster {
		return nil, admin.Refuse(what, fmt.Sprintf("a token has 1 to %d uses, and that of a second cluster has one", fsm.MaxTokenUses), "")
	}
	if r.SecondCluster {
		if refusal := j.mayAddCluster(j.view.State(), nil); refusal != nil {
			return nil, admin.Refuse(what, refusal.Why, refusal.Fix)
		}
	}
	addresses := j.network.addresses(j.view.State(), tokenMembers)
	ca := j.network.keychain.Load().Credential.Self().CA
	j.log.timekeeper.catchUp(ctx)
	t, err := join.NewToken(ca, j.now().Add(life), addresses...)
	if err != nil {
		return nil, err
	}
	c := &fsm.TokenCreate{ID: fsm.TokenID(t.ID), SecretHash: t.SecretHash(), Expires: t.Expires.UnixMilli(), Name: r.Note}
	t.SecondCluster, c.Terms = r.SecondCluster, fsm.TokenTerms{MoreUses: uint16(uses - 1), SecondCluster: r.SecondCluster}
	n := &admin.NewToken{Text: t.Text(), CA: ca.String(), Addresses: addresses}
	n.ID, n.Note, n.Created, n.Expires, n.State = t.ID.String(), r.Note, j.now().UTC(), t.Expires.UTC(), admin.TokenOpen
	n.Uses, n.UsesLeft, n.SecondCluster = uses, uses, r.SecondCluster
	admin.Expect(ctx, n)
	if err := j.noteParent(ctx, n.ID); err != nil {
		return nil, err
	}
	if _, err := j.log.Change(ctx, what, c); err != nil {
		return nil, err
	}
	if err := j.noteParent(ctx, n.ID); errors.Is(err, admin.ErrRefused) { // its revocation has not seen this token
		_, revokeErr := j.log.Change(admin.WithAttempt(ctx, nil), what, &fsm.TokenRevoke{ID: c.ID})
		return nil, errors.Join(err, revokeErr)
	}
	return n, nil
}

// TokenParents records which credential makes a join token.
type TokenParents interface {
	// NoteJoinToken records the caller in the context as the parent of a token. It refuses a caller that was revoked.
	NoteJoinToken(ctx context.Context, id string) error
}

// SetTokenParents makes join tokens have parents. Call it before [Cluster.Run].
func (j *JoinHandler) SetTokenParents(p TokenParents) { j.parents = p }

func (j *JoinHandler) noteParent(ctx context.Context, id string) error {
	if j.parents == nil {
		return nil
	}
	return j.parents.NoteJoinToken(admin.WithAttempt(ctx, nil), id)
}

func (j *JoinHandler) RevokeToken(ctx context.Context, text string) (*admin.Token, error) {
	const what = "revoke token"
	id, err := join.ParseTokenID(text)
	if err != nil {
		return nil, admin.Refuse(what, err.Error(), "rootctl token list shows the IDs")
	}
	state := j.view.State()
	t, ok := state.Token(fsm.TokenID(id))
	if !ok {
		return nil, fmt.Errorf("%s %s: %w", what, text, admin.ErrNotFound)
	}
	a := describeToken(state, t, j.now())
	admin.Expect(ctx, &a)
	_, err = j.log.Change(ctx, what, &fsm.TokenRevoke{ID: fsm.TokenID(id)})
	return &a, err
}

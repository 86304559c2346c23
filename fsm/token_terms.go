package fsm

import (
	"errors"
	"slices"
)

// MaxTokenUses is the largest number of machines that can join with one token.
const MaxTokenUses = 1000

// ErrTokenPurpose is returned if a token for a member is used for a second cluster, or the other way round.
var ErrTokenPurpose = errors.New("the token was made for another purpose")

// TokenTerms say what a token is for. The zero value admits one member.
type TokenTerms struct {
	MoreUses      uint16 // how many machines may join besides the first
	SecondCluster bool   // the machine founds a second cluster, and does not become a member: see [ClusterJoin]
}

func (t *TokenTerms) wire(w *wire) {
	num(w, 2, &t.MoreUses)
	w.flag(&t.SecondCluster)
	w.need(t.MoreUses < MaxTokenUses && (t.MoreUses > 0) != t.SecondCluster, "token with impossible terms")
}

func (t *Token) hasTerms() bool { return t.Terms != TokenTerms{} }

// ClusterJoin uses up a token for a second cluster. The same key may repeat it.
type ClusterJoin struct {
	Token   TokenID
	KeyHash KeyHash // of the root of that cluster
}

// Kind implements [Command].
func (*ClusterJoin) Kind() Kind { return KindClusterJoin }

func (c *ClusterJoin) payload(w *wire) {
	w.id(&c.Token)
	w.keyHash(&c.KeyHash)
}

// CheckClusterJoin returns why the log would refuse the command at a time in ms since 1970, or nil.
func (s *State) CheckClusterJoin(c *ClusterJoin, now int64) error {
	switch t, ok := s.Token(c.Token); {
	case !ok:
		return ErrTokenUnknown
	case !t.Terms.SecondCluster:
		return ErrTokenPurpose
	case t.Used != 0 && t.KeyHash != c.KeyHash:
		return ErrTokenUsed
	case t.Used == 0 && now >= t.Expires:
		return ErrTokenExpired
	}
	return nil
}

func (c *ClusterJoin) apply(f *FSM) error {
	if err := f.st.CheckClusterJoin(c, f.st.Time); err != nil {
		return err
	}
	f.st.Tokens = slices.Clone(f.st.Tokens)
	if t, _ := f.st.Token(c.Token); t.Used == 0 {
		t.Used, t.KeyHash = f.st.Time, c.KeyHash
	}
	return nil
}

const maxTermsBlock = MaxTokens * 13

func (s *State) hasTokenTerms() bool {
	return slices.ContainsFunc(s.Tokens, func(t Token) bool { return t.hasTerms() })
}

// writeTokenTerms writes what older versions do not know of tokens.
func (s *State) writeTokenTerms(w *wire) {
	for i := range s.Tokens {
		if t := &s.Tokens[i]; t.hasTerms() {
			w.id(&t.ID)
			t.Terms.wire(w)
			num(w, 2, &t.EarlierUses)
		}
	}
}

func (s *State) readTokenTerms(b []byte) error {
	w := wire{b: b}
	for len(w.b) > 0 {
		var id TokenID
		w.id(&id)
		t, ok := s.Token(id)
		if w.need(ok, "terms of an unknown token"); ok {
			t.Terms.wire(&w)
			num(&w, 2, &t.EarlierUses)
		}
	}
	return w.end()
}

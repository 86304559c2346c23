package fsm

import (
	"bytes"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/rootd/rootd/fsm/table"
)

// Reasons to refuse tokens and joins.
var (
	ErrTokenUnknown   = errors.New("the cluster does not know this token, or it was revoked")
	ErrTokenSecret    = errors.New("the secret of the token is wrong")
	ErrTokenExpired   = errors.New("the token has expired")
	ErrTokenUsed      = errors.New("the token was used by another machine")
	ErrTokenExists    = errors.New("another token has this ID")
	ErrTokensFull     = errors.New("there are too many tokens: revoke some")
	ErrMemberID       = errors.New("the member ID is taken")
	ErrMemberName     = errors.New("another member has this name")
	ErrMemberAddress  = errors.New("another member has this address")
	ErrMemberEndpoint = errors.New("another member has this endpoint")
	ErrMemberKey      = errors.New("another member has this node key")
	ErrMemberRemoved  = errors.New("the member was removed from the cluster")
)

// MaxTokens is the largest number of tokens in the log.
const MaxTokens = 1000

// tokenKeep is how long a token is kept after its expiry, in ms. During this time an interrupted join can be repeated, and a refusal
// can name the reason.
const tokenKeep = 7 * 24 * 3600 * 1000

// TokenID identifies a join token. It is not secret.
type TokenID = [8]byte

// Token is a join token in the log.
type Token struct {
	ID         TokenID
	SecretHash [32]byte // SHA-256 of the secret
	Name       string
	Created    int64 // ms since 1970
	Expires    int64 // ms since 1970

	Used    int64          // ms since 1970 of its last use; 0: it has uses left
	Member  table.MemberID // the member that joined last with it
	KeyHash KeyHash        // the key of that member

	Terms       TokenTerms
	EarlierUses uint16 // how many of Terms.MoreUses are taken
}

// Token returns the token with the ID.
func (s *State) Token(id TokenID) (*Token, bool) {
	if i, ok := tokenIndex(s.Tokens, id); ok {
		return &s.Tokens[i], true
	}
	return nil, false
}

// TokenValid returns why a token cannot be used at a time in ms since 1970: [ErrTokenUnknown], [ErrTokenSecret], [ErrTokenUsed] or
// [ErrTokenExpired]. It takes the same time for every secret. The member that used a token can still use it: see [State.CheckJoin].
func (s *State) TokenValid(id TokenID, secretHash [32]byte, now int64) error {
	t, ok := s.Token(id)
	switch {
	case !ok:
		return ErrTokenUnknown
	case subtle.ConstantTimeCompare(t.SecretHash[:], secretHash[:]) != 1:
		return ErrTokenSecret
	case t.Used != 0:
		return ErrTokenUsed
	case now >= t.Expires:
		return ErrTokenExpired
	}
	return nil
}

// CheckJoin returns the result of a join at a time in ms since 1970. For a new member that may join, it returns nil, nil. If the same
// machine has already joined with the token, it returns that member. An error is the reason for a refusal. The proposer has already
// checked the token's secret.
func (s *State) CheckJoin(c *MemberJoin, now int64) (*Member, error) {
	t, ok := s.Token(c.Token)
	if !ok {
		return nil, ErrTokenUnknown
	}
	m, again := s.Member(t.Member)
	if again = again && t.KeyHash == c.KeyHash; t.Terms.MoreUses > 0 {
		m, again = s.MemberByKeyHash(c.KeyHash)
	}
	switch {
	case t.Terms.SecondCluster:
		return nil, ErrTokenPurpose
	case again && m.Status != StatusJoining:
		return m, nil
	case again:
		return m, s.checkFree(m.ID, c)
	case t.Used != 0 && t.KeyHash != c.KeyHash:
		return nil, ErrTokenUsed
	case t.Used != 0:
		return nil, ErrMemberRemoved
	case now >= t.Expires:
		return nil, ErrTokenExpired
	case s.IsRevoked(c.KeyHash):
		return nil, ErrMemberRemoved
	case !s.idFree(c.ID):
		return nil, fmt.Errorf("%w: %d", ErrMemberID, c.ID)
	}
	if m, ok := s.MemberByKeyHash(c.KeyHash); ok {
		return nil, fmt.Errorf("%w: %s", ErrMemberKey, m.Name)
	}
	if c.Feature != 0 {
		if err := s.checkMemberLevel(c.Name, c.Version, c.Feature); err != nil {
			return nil, err
		}
	}
	return nil, s.checkFree(0, c)
}

// checkFree checks that no other member has the name, the address or an endpoint of a join.
func (s *State) checkFree(self table.MemberID, c *MemberJoin) error {
	for i := range s.Members {
		m := &s.Members[i]
		if m.ID == self {
			continue
		}
		switch {
		case m.Name == c.Name:
			return fmt.Errorf("%w: %s", ErrMemberName, c.Name)
		case m.Address == c.Address:
			return fmt.Errorf("%w: %s has %s", ErrMemberAddress, m.Name, c.Address)
		}
		for _, ep := range c.Endpoints {
			if slices.Contains(m.Endpoints, ep) {
				return fmt.Errorf("%w: %s has %s", ErrMemberEndpoint, m.Name, ep)
			}
		}
	}
	return nil
}

// TokenCreate adds a join token. Adding the same one again changes nothing. Another token with the same ID is refused with
// [ErrTokenExists].
type TokenCreate struct {
	ID         TokenID  // random, not zero
	SecretHash [32]byte // SHA-256 of the secret, which is never in the log
	Expires    int64    // ms since 1970
	Name       string   // a note for operators, at most 64 bytes; may be empty
	Terms      TokenTerms
}

func (c *TokenCreate) Kind() Kind {
	if c.Terms != (TokenTerms{}) {
		return KindTokenTerms
	}
	return KindTokenCreate
}

func (c *TokenCreate) payload(w *wire) {
	w.id(&c.ID)
	w.bytes(c.SecretHash[:])
	w.time(&c.Expires)
	w.need(c.Expires > 0, "token without an expiry")
	w.text(&c.Name, 0)
	if w.kind == KindTokenTerms {
		c.Terms.wire(w)
	}
}

func (c *TokenCreate) apply(f *FSM) error {
	tokens := slices.DeleteFunc(slices.Clone(f.st.Tokens), func(t Token) bool { return f.st.Time-t.Expires > tokenKeep })
	i, ok := tokenIndex(tokens, c.ID)
	switch {
	case ok && (tokens[i].SecretHash != c.SecretHash || tokens[i].Expires != c.Expires || tokens[i].Name != c.Name || tokens[i].Terms != c.Terms):
		return ErrTokenExists
	case ok:
		return nil
	case f.st.Time >= c.Expires:
		return ErrTokenExpired
	case len(tokens) >= MaxTokens:
		return fmt.Errorf("%w: there are %d", ErrTokensFull, len(tokens))
	}
	t := Token{ID: c.ID, SecretHash: c.SecretHash, Name: c.Name, Created: f.st.Time, Expires: c.Expires, Terms: c.Terms}
	f.st.Tokens = slices.Insert(tokens, i, t)
	return nil
}

// TokenRevoke removes a join token. Members that joined with it stay. An unknown token is refused with [ErrTokenUnknown].
type TokenRevoke struct{ ID TokenID }

func (*TokenRevoke) Kind() Kind { return KindTokenRevoke }

func (c *TokenRevoke) payload(w *wire) { w.id(&c.ID) }

func (c *TokenRevoke) apply(f *FSM) error {
	i, ok := tokenIndex(f.st.Tokens, c.ID)
	if !ok {
		return ErrTokenUnknown
	}
	f.st.Tokens = slices.Delete(slices.Clone(f.st.Tokens), i, i+1)
	return nil
}

// MemberJoin admits a new member with [StatusJoining] and epoch 0, and takes one use of the token. [Response.Member] is its ID.
// [State.CheckJoin] has the rules. The same key with the same token gets the same ID again, so a new member can repeat the join
// after a crash.
type MemberJoin struct {
	ID        table.MemberID   // proposed: [State.NextMemberID]; not 0
	Name      string           // 1 to 64 bytes, unique among members
	Address   string           // host:port for other members, unique among members
	Endpoints []netip.AddrPort // for clients, at most 32, each unique among members
	KeyHash   KeyHash          // not zero
	Version   string           // of the software, at most 64 bytes
	Feature   uint16           // highest feature level of its software
	Token     TokenID
}

func (*MemberJoin) Kind() Kind { return KindMemberJoin }

func (c *MemberJoin) payload(w *wire) {
	w.member(&c.ID)
	w.id(&c.Token)
	w.keyHash(&c.KeyHash)
	num(w, 2, &c.Feature)
	w.text(&c.Name, 1)
	w.hostPort(&c.Address)
	w.need(c.Address != "", "member without an address")
	w.text(&c.Version, 0)
	w.endpoints(&c.Endpoints)
}

func (c *MemberJoin) apply(f *FSM) error {
	again, err := f.st.CheckJoin(c, f.st.Time)
	if again != nil {
		f.resp.Member = again.ID
	}
	if err != nil || again != nil && again.Status != StatusJoining {
		return err
	}
	m := Member{
		ID: c.ID, Name: c.Name, Address: c.Address, Endpoints: c.Endpoints, KeyHash: c.KeyHash,
		Version: c.Version, Feature: c.Feature, Status: StatusJoining, Joined: f.st.Time,
	}
	if again != nil {
		m.ID, m.Joined = again.ID, again.Joined
	} else {
		f.st.Tokens = slices.Clone(f.st.Tokens)
		t, _ := f.st.Token(c.Token)
		if t.Member, t.KeyHash = c.ID, c.KeyHash; t.EarlierUses < t.Terms.MoreUses {
			t.EarlierUses++
		} else {
			t.Used = f.st.Time
		}
	}
	f.setMember(&m)
	f.resp.Member = m.ID
	return nil
}

// tokenIndex returns the position of id in the ascending tokens, or where to insert it.
func tokenIndex(tokens []Token, id TokenID) (int, bool) {
	return slices.BinarySearchFunc(tokens, id, func(t Token, id TokenID) int { return bytes.Compare(t.ID[:], id[:]) })
}

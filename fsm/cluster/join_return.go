package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/pki"
)

// A member that has lost its data directory has also forgotten its votes, so it cannot return with its ID. The cluster removes it, and
// admits the machine as a new member with the same name. That needs three things:
//
//   - The member is down, or was never started.
//   - The machine answers at an endpoint of that member.
//   - Its token is open, or the member has named it for its return.

// ReturnTokens knows the tokens that members have named for their return.
type ReturnTokens interface {
	// Places returns the members that have named the token of a request.
	Places(s *fsm.State, r *join.Request, now time.Time) []Place
	// Reserve keeps the token valid for one machine after the member is removed, so that an interrupted return can continue.
	Reserve(ctx context.Context, lost *fsm.Member, successor fsm.KeyHash) error
}

// Place is a member that a token can replace.
type Place struct {
	Name     string
	Reserved bool // for the machine that asks
}

// SetReturnTokens lets members return with the tokens that they have named. Call it before [Cluster.Run].
func (j *JoinHandler) SetReturnTokens(t ReturnTokens) { j.returns = t }

// TokenAuthority returns the CA that a new token names.
func (j *JoinHandler) TokenAuthority() pki.Fingerprint {
	if j.network == nil {
		return j.dir.Keys.Credential.Self().CA
	}
	return j.network.keychain.Load().Credential.Self().CA
}

// comeback is the part of a join that is a return. The zero value is an ordinary join.
type comeback struct {
	lost     *fsm.Member // to remove first; nil: none
	named    bool        // some member has named the token
	granted  bool        // the member with the name of the request has
	reserved string      // the name under which this machine has begun to return
}

func (j *JoinHandler) comebackOf(s *fsm.State, r *join.Request) (c comeback) {
	if !r.Return || r.Root != nil {
		return c
	}
	for i := range s.Members {
		m := &s.Members[i]
		sameMachine := slices.ContainsFunc(r.Endpoints, func(e netip.AddrPort) bool { return slices.Contains(m.Endpoints, e) })
		if m.Name == r.Name && m.KeyHash != r.KeyHash && sameMachine {
			c.lost = m
		}
	}
	if j.returns == nil {
		return c
	}
	for _, place := range j.returns.Places(s, r, j.now()) {
		c.named = true
		c.granted = c.granted || place.Name == r.Name
		if place.Reserved {
			c.reserved = place.Name
		}
	}
	return c
}

// suppose returns the state in which the machine would join: without the lost member, and with an open token.
func (c *comeback) suppose(s *fsm.State, r *join.Request, now time.Time) *fsm.State {
	next := *s
	if c.lost != nil {
		next.Members = slices.DeleteFunc(slices.Clone(s.Members), func(m fsm.Member) bool { return m.ID == c.lost.ID })
		next.Removed = append(slices.Clone(s.Removed), fsm.Removed{ID: c.lost.ID, Name: c.lost.Name})
		slices.SortFunc(next.Removed, func(a, b fsm.Removed) int { return int(a.ID) - int(b.ID) })
	}
	if c.named {
		open := fsm.Token{ID: fsm.TokenID(r.Token), SecretHash: r.SecretHash, Expires: now.Add(time.Hour).UnixMilli()}
		open.Terms.MoreUses = 1 // so that a repeated join is recognized by its key
		next.Tokens = []fsm.Token{open}
	}
	return &next
}

// check returns why a return is refused, or nil. s is the real state.
func (c *comeback) check(s *fsm.State, r *join.Request, plan *join.Plan, now time.Time) *join.Refusal {
	if c.named && !c.granted {
		if err := s.TokenValid(fsm.TokenID(r.Token), r.SecretHash, now.UnixMilli()); err != nil && !plan.Again {
			return refusalOf(err)
		}
	}
	if c.lost == nil {
		return nil
	}
	if status := s.StatusOf(c.lost.ID); status != fsm.StatusDown && status != fsm.StatusJoining {
		return &join.Refusal{
			Code: join.CodeEndpoint, Why: fmt.Sprintf("server %s is still %v", c.lost.Name, status),
			Fix: "if it has just stopped, the cluster notices that within a minute",
		}
	}
	answered := slices.ContainsFunc(plan.Probes, func(p join.Probe) bool { return p.OK && slices.Contains(c.lost.Endpoints, p.Endpoint) })
	if !answered {
		return &join.Refusal{
			Code: join.CodeUnreachable, Why: fmt.Sprintf("this machine does not answer at an endpoint of server %s", c.lost.Name),
			Fix: "open the UDP port; or remove that server with rootctl server remove, and use a new token",
		}
	}
	return nil
}

// check returns what a join or a return would do. It runs at the leader.
func (j *JoinHandler) check(ctx context.Context, r *join.Request, note func(string)) (*join.Plan, error) {
	s := j.view.State()
	c := j.comebackOf(s, r)
	plan, err := j.checkIn(ctx, c.suppose(s, r, j.now()), r, note)
	if err != nil {
		return nil, err
	}
	plan.ReturnsAs = c.reserved
	if c.lost != nil {
		plan.ReturnsAs = c.lost.Name
	}
	if refusal := c.check(s, r, plan, j.now()); refusal != nil {
		plan.Problems = append(plan.Problems, refusal)
	}
	return plan, nil
}

// makeRoom removes the member that a machine replaces, and returns the request with a token that the log accepts. It can be repeated.
func (j *JoinHandler) makeRoom(ctx context.Context, r *join.Request) (*join.Request, error) {
	c := j.comebackOf(j.view.State(), r)
	if c.lost != nil && c.granted {
		if err := j.returns.Reserve(ctx, c.lost, r.KeyHash); err != nil {
			return nil, returnRefusal(err)
		}
	}
	if c.lost != nil {
		// The member serves nobody, so its removal causes no outage.
		if _, err := j.members.RemoveMember(ctx, c.lost.Name, admin.RemoveOptions{Alone: true}); err != nil {
			return nil, returnRefusal(err)
		}
		what := fmt.Sprintf("server %s is removed: it returns with an empty data directory", r.Name)
		j.auditor.Record(ctx, "token "+r.Token.String(), what)
	}
	if !c.granted {
		return r, nil
	}
	next := *r
	next.Token = join.TokenID(r.KeyHash[:len(next.Token)])
	if err := j.provideToken(ctx, fsm.TokenID(next.Token)); err != nil {
		return nil, returnRefusal(err)
	}
	return &next, nil
}

// provideToken makes sure that the log has a token for one return. Nobody knows its secret.
func (j *JoinHandler) provideToken(ctx context.Context, id fsm.TokenID) error {
	const what = "admit a server that returns"
	if t, ok := j.view.State().Token(id); ok {
		if t.Used != 0 || j.now().UnixMilli() < t.Expires {
			return nil
		}
		if _, err := j.log.Change(ctx, what, &fsm.TokenRevoke{ID: id}); err != nil {
			return err
		}
	}
	create := &fsm.TokenCreate{ID: id, Expires: j.now().Add(time.Hour).UnixMilli(), Name: "return of a server"}
	_, _ = rand.Read(create.SecretHash[:]) // never fails
	_, err := j.log.Change(ctx, what, create)
	return err
}

// returnRefusal makes the machine keep its key, for which its place may be reserved.
func returnRefusal(err error) *join.Refusal {
	r := &join.Refusal{Code: join.CodeUnavailable, Why: err.Error(), Known: true}
	if e, ok := errors.AsType[*admin.Error](err); ok {
		r.Fix = e.Hint
	}
	return r
}

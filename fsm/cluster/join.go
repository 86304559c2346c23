package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/rpc"
)

// JoinHandler lets machines become members: it issues the tokens, and decides about machines that come with one. The leader decides; other
// members pass a machine's request on. A join is a single log entry. Raft's configuration and the planet follow from it.
type JoinHandler struct {
	self
	dir       *datadir.Dir
	network   *Network
	authority *Authority
	prober    *prober
	partners  Partners // nil: no second cluster can join
	auditor   *Auditor
	parents   TokenParents // nil: they are not recorded
	returns   ReturnTokens // nil: a return needs an open token
	members   *Membership
}

var (
	_ join.Handler = (*JoinHandler)(nil)
	_ admin.Tokens = (*JoinHandler)(nil)
)

const (
	callCheck Call[join.Request, *join.Plan] = "check/1" // for the leader
	callAdmit Call[join.Request, []byte]     = "admit/1" // for the leader; the answer is a join.Offer
)

func (j *JoinHandler) handleCalls() {
	callCheck.Handle(j.calls, func(ctx context.Context, _ pki.Peer, r join.Request) (*join.Plan, error) {
		plan, err := j.check(ctx, &r, func(string) {})
		return plan, wrapRefusal(err)
	})
	callAdmit.Handle(j.calls, func(ctx context.Context, _ pki.Peer, r join.Request) ([]byte, error) {
		offer, err := j.admit(ctx, &r)
		if err != nil {
			return nil, wrapRefusal(err)
		}
		return offer.Encode()
	})
	j.handleProbes()
}

func (j *JoinHandler) Check(ctx context.Context, r *join.Request, note func(string)) (*join.Plan, error) {
	return untilAvailable(ctx, note, func() (*join.Plan, error) {
		if j.log.IsLeader() {
			return j.check(ctx, r, note)
		}
		plan, err := callCheck.AskLeader(ctx, j.calls, *r)
		return plan, unwrapRefusal(err)
	})
}

func (j *JoinHandler) Admit(ctx context.Context, r *join.Request) (*join.Offer, error) {
	return untilAvailable(ctx, func(string) {}, func() (*join.Offer, error) {
		if j.log.IsLeader() {
			return j.admit(ctx, r)
		}
		b, err := callAdmit.AskLeader(ctx, j.calls, *r)
		if err != nil {
			return nil, unwrapRefusal(err)
		}
		return join.DecodeOffer(b)
	})
}

// untilAvailable retries while the leader is unavailable. That is common, because machines often join one right after the other.
func untilAvailable[A any](ctx context.Context, note func(string), ask func() (A, error)) (A, error) {
	return DuringElection(ctx, time.Second, func(err error) bool {
		if !errors.Is(err, &join.Refusal{Code: join.CodeUnavailable}) {
			return false
		}
		note(err.Error() + "; trying again")
		return true
	}, ask)
}

// wrapRefusal encodes a refusal for a call between members. It returns other errors unchanged.
func wrapRefusal(err error) error {
	r, ok := errors.AsType[*join.Refusal](err)
	if !ok {
		return err
	}
	text, jerr := json.Marshal(r)
	if jerr != nil {
		return err
	}
	return &rpc.Error{Code: rpc.CodeRefused, Text: string(text)}
}

// unwrapRefusal decodes the leader's refusal. Any other error means that the leader is unavailable.
func unwrapRefusal(err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*rpc.Error](err); ok && e.Code == rpc.CodeRefused {
		var refusal join.Refusal
		if json.Unmarshal([]byte(e.Text), &refusal) == nil {
			return &refusal
		}
	}
	return &join.Refusal{Code: join.CodeUnavailable, Why: "the leader of the cluster is unavailable: " + err.Error(), Fix: "look at rootctl server list, then run the same command again"}
}

func joinCommand(s *fsm.State, r *join.Request) *fsm.MemberJoin {
	id := s.NextMemberID()
	if m, ok := s.MemberByKeyHash(r.KeyHash); ok {
		id = m.ID // a member joins again
	}
	return &fsm.MemberJoin{
		ID: id, Name: r.Name, Address: r.Address, Endpoints: r.Endpoints, KeyHash: r.KeyHash, Version: r.Version, Feature: r.Feature,
		Token: fsm.TokenID(r.Token),
	}
}

// checkIn returns what a join would do in a state.
func (j *JoinHandler) checkIn(ctx context.Context, s *fsm.State, r *join.Request, note func(string)) (*join.Plan, error) {
	now := j.now().UnixMilli()
	_, again := s.MemberByKeyHash(r.KeyHash)
	token, known := s.Token(fsm.TokenID(r.Token))
	if known && token.Terms.SecondCluster {
		again = token.KeyHash == r.KeyHash
	}
	if err := s.TokenValid(fsm.TokenID(r.Token), r.SecretHash, now); err != nil && !(again && errors.Is(err, fsm.ErrTokenUsed)) {
		refusal := refusalOf(err)
		refusal.Known = again
		return nil, refusal
	}
	plan := &join.Plan{
		Cluster: pki.ClusterID(s.Cluster.ID).String(), ClusterName: s.Cluster.Name, Root: s.Cluster.Root.Address, Again: again,
		Members: joinMembers(s), Voters: s.Settings.Voters, ServerName: j.name, UpgradeKeys: j.dir.UpgradeKeys(),
	}
	if s.Planet != nil {
		plan.Planet = s.Planet.Raw
	}
	plan.AutoPublish = j.dir.SigningKey != nil && s.Settings.PlanetAuto
	check := j.checkMember
	if token.Terms.SecondCluster || r.Root != nil {
		check = j.checkCluster
	}
	if refusal := check(s, r, plan); refusal != nil {
		plan.Problems = append(plan.Problems, refusal)
		return plan, nil
	}
	plan.Problems = checkFamilies(s, r)
	if r.Probe != nil {
		note("the servers try to reach this machine")
		j.probeMachine(ctx, s, r, plan)
	}
	return plan, nil
}

// checkMember returns why a machine cannot become a member, or nil.
func (j *JoinHandler) checkMember(s *fsm.State, r *join.Request, plan *join.Plan) *join.Refusal {
	c := joinCommand(s, r)
	plan.Member = pki.MemberID(c.ID)
	if _, err := s.CheckJoin(c, j.now().UnixMilli()); err != nil {
		return refusalOf(err)
	}
	return checkRejoin(s, r)
}

// admit makes the machine a member, at the leader. It can be repeated, for example after a crash of either side.
func (j *JoinHandler) admit(ctx context.Context, r *join.Request) (*join.Offer, error) {
	if r.Root != nil {
		return j.admitCluster(ctx, r)
	}
	s, ca := j.view.State(), j.authority.signer()
	if ca == nil {
		return nil, &join.Refusal{Code: join.CodeUnavailable, Why: "the leader does not keep the key of the cluster's CA", Fix: "move leadership to a server that does: rootctl leader transfer"}
	}
	if refusal := checkRejoin(s, r); refusal != nil {
		return nil, refusal
	}
	r, err := j.makeRoom(ctx, r)
	if err != nil {
		return nil, err
	}
	s = j.view.State()
	answer, err := j.log.Propose(ctx, joinCommand(s, r))
	for errors.Is(answer.Err, fsm.ErrMemberID) && j.view.State().NextMemberID() != s.NextMemberID() { // another machine was faster
		s = j.view.State()
		answer, err = j.log.Propose(ctx, joinCommand(s, r))
	}
	switch {
	case answer.Err != nil:
		return nil, refusalOf(answer.Err)
	case errors.Is(err, replica.ErrNotLeader), errors.Is(err, replica.ErrNotRunning):
		return nil, &join.Refusal{Code: join.CodeUnavailable, Why: "leadership has just changed", Fix: "run the same command again"}
	case err != nil:
		return nil, err
	}
	s = j.view.State()
	o, ok := s.Member(answer.Member)
	if !ok {
		return nil, refusalOf(fsm.ErrMemberRemoved) // removed right after the join
	}
	// Each answer hands out the secrets of the root, so a repeated join is recorded, too.
	j.auditor.Record(ctx, "token "+r.Token.String(), fmt.Sprintf("server %s joins, with the address %s", o.Name, o.Address))
	id := pki.MemberID(o.ID)
	chain, err := ca.Sign(r.CSR, pki.Member{Cluster: ca.Cluster(), Epoch: s.Cluster.Epoch, ID: id, Name: o.Name}, j.now(), 0)
	if err != nil {
		return nil, err
	}
	key, err := ca.PEM()
	if err != nil {
		return nil, err
	}
	offer := &join.Offer{
		Member: id, Cluster: ca.Cluster(), ClusterName: s.Cluster.Name, Chain: chain, Bundle: j.network.keychain.Load().Bundle.PEM(),
		Planet: j.dir.PlanetRaw, Members: joinMembers(s), Identity: join.Hide([]byte(j.dir.Identity.SecretString())), Authority: join.Hide(key),
		UpgradeKeys: j.dir.UpgradeKeys(),
	}
	if s.Planet != nil {
		offer.Planet = s.Planet.Raw
	}
	if j.dir.SigningKey != nil {
		offer.PlanetKey = join.Hide([]byte(j.dir.SigningKey.SecretString()))
	}
	return offer, nil
}

// checkRejoin refuses a repeated join with different values if the member has run before. The log would keep the old values, while the machine
// stored the new ones. Before its first start, a machine may still change them.
func checkRejoin(s *fsm.State, r *join.Request) *join.Refusal {
	o, ok := s.MemberByKeyHash(r.KeyHash)
	if !ok || o.Status == fsm.StatusJoining {
		return nil
	}
	refusal := func(code join.Code, what, flags string) *join.Refusal {
		return &join.Refusal{
			Code: code, Known: true, Why: fmt.Sprintf("this machine is server %d already, with %s", o.ID, what),
			Fix: fmt.Sprintf("run the same command again with %s; a different server begins with an empty data directory and a new token", flags),
		}
	}
	order := func(e []netip.AddrPort) []netip.AddrPort {
		return slices.SortedFunc(slices.Values(e), netip.AddrPort.Compare)
	}
	switch {
	case r.Name != o.Name:
		return refusal(join.CodeName, "the name "+o.Name, "--name "+o.Name)
	case r.Address != o.Address:
		return refusal(join.CodeAddress, "the address "+o.Address, "--address "+o.Address)
	case !slices.Equal(order(r.Endpoints), order(o.Endpoints)):
		return refusal(join.CodeEndpoint, fmt.Sprintf("the endpoints %v", o.Endpoints), "these endpoints: --endpoint")
	}
	return nil
}

func joinMembers(s *fsm.State) []join.Member {
	var all []join.Member
	for _, o := range s.Members {
		all = append(all, join.Member{
			ID: pki.MemberID(o.ID), Name: o.Name, Address: o.Address, Endpoints: o.Endpoints, Version: o.Version, Status: s.StatusOf(o.ID).String(),
		})
	}
	return all
}

// refusalOf turns an error of the state machine into a refusal with a hint for the operator of the new machine.
func refusalOf(err error) *join.Refusal {
	r := &join.Refusal{Code: join.CodeInternal, Why: err.Error()}
	for _, row := range []struct {
		err  error
		code join.Code
		hint string
	}{
		{fsm.ErrTokenUnknown, join.CodeToken, "make a new one on a server: rootctl token create"},
		{fsm.ErrTokenSecret, join.CodeToken, "make a new one on a server: rootctl token create"},
		{fsm.ErrTokenExpired, join.CodeTokenExpired, "make a new one on a server: rootctl token create"},
		{fsm.ErrTokenUsed, join.CodeTokenUsed, "make a new one: rootctl token create; --uses makes one for several machines"},
		{fsm.ErrTokenPurpose, join.CodeRequest, "copy the whole line that rootctl token create prints"},
		{fsm.ErrMemberName, join.CodeName, "choose another one: --name"},
		{fsm.ErrMemberAddress, join.CodeAddress, "choose another one: --address"},
		{fsm.ErrMemberEndpoint, join.CodeEndpoint, "choose another one: --endpoint"},
		{fsm.ErrMemberRemoved, join.CodeRemoved, "a removed server comes back as a new one: empty the data directory and use a new token"},
		{fsm.ErrMemberKey, join.CodeRequest, "empty the data directory and use a new token"},
	} {
		if errors.Is(err, row.err) {
			r.Code, r.Fix = row.code, row.hint
			if row.code == join.CodeToken {
				r.Why = fsm.ErrTokenUnknown.Error() // an unknown token and a wrong secret look alike
			}
			break
		}
	}
	return r
}

package cluster

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
)

// OperatorAccess manages the certificates with which operators use the admin API over the cluster port. A certificate is valid for as
// long as the log lists it.
type OperatorAccess struct {
	self
	network   *Network
	authority *Authority
}

var _ admin.Operators = (*OperatorAccess)(nil)

func operatorAdmitted(s *fsm.State, p pki.Peer) error {
	if o, ok := s.Operator(p.KeyHash, s.Time); !ok || o.Name != p.Operator {
		return errors.New("revoked or expired: make a new certificate on a server (rootctl operator create)")
	}
	return nil
}

// caller identifies the operator behind a connection to the cluster port, and reports whether the log still lists it.
func (a *OperatorAccess) caller(conn net.Conn) (admin.Caller, bool) {
	remote, ok := conn.(*mux.Conn)
	if !ok {
		return admin.Caller{}, false
	}
	name, key, ok := remote.Operator()
	if !ok {
		return admin.Caller{}, false
	}
	o, ok := a.view.State().Operator(key, a.now().UnixMilli())
	if !ok || o.Name != name {
		return admin.Caller{}, false
	}
	credential := admin.Credential{Kind: admin.CredentialOperator, Name: name, ID: hex.EncodeToString(key[:])}
	return admin.Caller{Name: name, ReadOnly: o.ReadOnly, Credential: credential}, true
}

func (a *OperatorAccess) Operators(context.Context) ([]admin.Operator, error) {
	all := []admin.Operator{}
	for _, o := range a.view.State().Operators {
		all = append(all, describeOperator(&o))
	}
	return all, nil
}

func describeOperator(o *fsm.Operator) admin.Operator {
	return admin.Operator{Name: o.Name, Key: hex.EncodeToString(o.KeyHash[:]), Expires: millis(o.Expires), ReadOnly: o.ReadOnly}
}

func (a *OperatorAccess) CreateOperator(ctx context.Context, r admin.OperatorRequest) (*admin.NewOperator, error) {
	const what = "create operator"
	if caller, remote := admin.CallerOf(ctx); remote {
		return nil, &admin.Error{Status: 403, What: what, Why: "operator " + caller.Name + " is not on the server's own machine", Hint: "run it on a server, as the user that runs rootd"}
	}
	if err := a.network.checkAddress(what); err != nil {
		return nil, err
	}
	life := cmp.Or(time.Duration(r.Life)*time.Second, pki.OperatorLife)
	ca := a.authority.signer()
	switch {
	case ca == nil:
		return nil, noCAKey(what)
	case life < time.Minute || life > pki.OperatorLifeMax:
		return nil, admin.Refuse(what, fmt.Sprintf("a lifetime of %v is not between a minute and %v", life, pki.OperatorLifeMax), "")
	}
	now := a.now()
	chain, err := ca.SignOperator(r.Request, r.Name, now, life)
	if err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	key, err := pki.RequestKeyHash(r.Request)
	if err != nil {
		return nil, admin.Refuse(what, err.Error(), "")
	}
	o := &fsm.SetOperator{KeyHash: key, Name: r.Name, Expires: now.Add(life).UnixMilli(), ReadOnly: r.ReadOnly}
	n := &admin.NewOperator{
		Operator: describeOperator(o), Chain: chain, CAs: a.network.keychain.Load().Bundle.PEM(),
		Addresses: a.network.addresses(a.view.State(), len(a.view.State().Members)),
	}
	admin.Expect(ctx, n)
	if _, err := a.log.Change(ctx, what, o); err != nil {
		return nil, err
	}
	a.logger.Info("operator created", "name", r.Name, "expires", n.Expires)
	return n, nil
}

func (a *OperatorAccess) RevokeOperator(ctx context.Context, name string) ([]admin.Operator, error) {
	const what = "revoke operator"
	var gone []admin.Operator
	batch := new(fsm.Batch)
	for _, o := range a.view.State().Operators {
		if o.Name == name {
			batch.Commands = append(batch.Commands, &fsm.SetOperator{KeyHash: o.KeyHash, Name: o.Name})
			gone = append(gone, describeOperator(&o))
		}
	}
	if len(gone) == 0 {
		return nil, fmt.Errorf("%s %s: %w", what, name, admin.ErrNotFound)
	}
	admin.Expect(ctx, gone)
	if _, err := a.log.Change(ctx, what, batch); err != nil {
		return nil, err
	}
	return gone, nil
}

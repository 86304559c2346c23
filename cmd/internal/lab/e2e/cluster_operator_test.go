package e2e_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// operator creates an operator certificate at one member, and returns a remote client for another member, as rootctl does.
func (f *fleet) operator(at, there int, name string, readOnly bool) *admin.Client {
	f.Helper()
	key, err := pki.NewKey()
	if err != nil {
		f.Fatal(err)
	}
	request, err := pki.NewRequest(key)
	if err != nil {
		f.Fatal(err)
	}
	made, err := f.Admin(at).CreateOperator(f.Context(), admin.OperatorRequest{Name: name, Request: request, Life: 600, ReadOnly: readOnly})
	if err != nil {
		f.Fatal(err)
	}
	cas, err := pki.ParseBundle(made.CAs)
	if err != nil {
		f.Fatal(err)
	}
	pass, err := pki.NewPass(key, made.Chain, cas)
	if err != nil {
		f.Fatal(err)
	}
	address := f.Members[there].Cluster.String()
	c := admin.NewRemoteClient(address, func(ctx context.Context) (net.Conn, error) { return mux.DialAdmin(ctx, mux.DialTCP, address, pass) })
	f.Cleanup(c.Close)
	return c
}

// forbidden reports whether err is an admin API error with status 403.
func forbidden(err error) bool {
	e, ok := errors.AsType[*admin.Error](err)
	return ok && e.Status == http.StatusForbidden
}

// operators: a remote operator changes a setting through a follower, and loses access as soon as the certificate is revoked. A read-only
// operator cannot change anything.
func (f *fleet) operators(*vl1.World, *device) {
	ctx := deadline(f.T)
	leader := f.leader(0, "")
	there := (leader + 1) % len(f.Members)
	ann := f.operator(leader, there, "ann", false)
	eventually(f.T, "the member knows the operator", func() bool {
		s, err := ann.Status(ctx)
		return err == nil && s.Name == f.name(there)
	})
	if s, err := ann.SetSetting(ctx, "max_peers", "12345"); err != nil || s.Value != "12345" {
		f.Errorf("%+v, %v", s, err)
	}
	if _, err := ann.SetSetting(ctx, "max_peers", ""); err != nil {
		f.Error(err)
	}
	if _, err := ann.CreateOperator(ctx, admin.OperatorRequest{Name: "bob"}); !forbidden(err) {
		f.Errorf("creating an operator as an operator was not forbidden: %v", err)
	}
	watch := f.operator(there, there, "watch", true)
	if m, err := watch.Members(ctx); err != nil || len(m.Members) != len(f.Members) {
		f.Errorf("%+v, %v", m, err)
	}
	if _, err := watch.SetSetting(ctx, "max_peers", "12345"); !forbidden(err) {
		f.Errorf("changing a setting as a read-only operator was not forbidden: %v", err)
	}
	if _, err := watch.TransferLeadership(ctx, ""); !forbidden(err) {
		f.Errorf("transferring leadership as a read-only operator was not forbidden: %v", err)
	}
	list, err := watch.Operators(ctx)
	if err != nil || len(list) != 2 {
		f.Errorf("%+v, %v", list, err)
	}
	gone, err := f.Admin(leader).RevokeOperator(ctx, "ann")
	if err != nil || len(gone) != 1 || gone[0].Name != "ann" {
		f.Errorf("%+v, %v", gone, err)
	}
	began := time.Now()
	eventually(f.T, "the revoked operator is rejected", func() bool {
		_, err := ann.Status(ctx)
		return err != nil && strings.Contains(err.Error(), "revoked")
	})
	f.Logf("rejected after %v", time.Since(began).Round(time.Millisecond))
	if _, err := watch.Status(ctx); err != nil {
		f.Errorf("the operator that was not revoked: %v", err)
	}
	if _, err := f.Admin(there).RevokeOperator(ctx, "nobody"); !errors.Is(err, admin.ErrNotFound) {
		f.Errorf("revoke an unknown operator: %v", err)
	}
}

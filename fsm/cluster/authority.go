package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/rpc"
)

// Authority is this member's part in the cluster's certificate authority (CA): it renews the member's certificate, signs those of
// others if the data directory has the CA's key, and replaces the CA without an interruption.
//
// A rotation has three steps, and all members take each of them:
//  1. Trust the new CA as well.
//  2. Get a certificate from the new CA, and sign with it.
//  3. Forget the old CA.
//
// Members report their progress, so an interrupted rotation continues from there. Each step can be repeated, and is refused until the
// previous step is done.
type Authority struct {
	self
	dir      *datadir.Dir
	keychain *pki.Keychain
	recheck  func() // checks all connections against the trusted CAs

	signs atomic.Pointer[pki.Authority] // nil: the CA's key is not kept here
	mu    sync.Mutex                    // held while keys are written to the data directory and the keychain
}

var _ admin.CA = (*Authority)(nil)

const (
	callRenew Call[[]byte, renewal]      = "renew/1" // a certificate request
	callCA    Call[caRequest, *caReport] = "ca/1"    // one step of a rotation

	stepTimeout = 20 * time.Second // how long one member may take for one step
	// freshCA is the age below which a CA is not replaced without force: an operator may run the command again although the rotation is
	// complete.
	freshCA = 24 * time.Hour

	whatRotate = "rotate the CA"
)

// renewal is a new certificate.
type renewal struct {
	Chain  []byte `json:"chain"`  // PEM
	Bundle []byte `json:"bundle"` // PEM: the CAs that members trust
}

// caStep is a step of a rotation.
type caStep string

const (
	caNone   caStep = ""       // report only
	caTrust  caStep = "trust"  // trust the new CA, too
	caRenew  caStep = "renew"  // get a certificate of the new CA, and sign with it from now on
	caForget caStep = "forget" // trust only the new CA
)

// caRequest is one step for a member. It is complete in itself, because the member may have missed the previous step.
type caRequest struct {
	Step   caStep `json:"step"`
	Next   string `json:"next"`   // fingerprint of the new CA
	Bundle []byte `json:"bundle"` // PEM: the CAs to trust
	Key    []byte `json:"key"`    // secret, PEM: the new CA with its key, for members that have the key of the current CA
}

// caReport is the progress of a member in a rotation.
type caReport struct {
	Trusts  []string  `json:"trusts"`         // fingerprints
	CA      string    `json:"ca"`             // the CA that signed its certificate
	Expires time.Time `json:"expires"`        // of its certificate
	Signs   string    `json:"signs"`          // the CA that it signs with; empty: it has no key
	Next    string    `json:"next,omitempty"` // the new CA, while it stores that key for the rotation
	Bundle  []byte    `json:"bundle"`         // PEM
}

// signer returns the CA that this member signs with, nil if it has no key.
func (a *Authority) signer() *pki.Authority { return a.signs.Load() }

// Signer returns the CA that signs certificates now. It is nil without its key, and without a cluster port.
func (a *Authority) Signer() *pki.Authority { return a.signer() }

// Issuer returns the fingerprint of the CA that has signed this member's certificate. Unlike [Authority.Signer], it needs no key.
func (a *Authority) Issuer() pki.Fingerprint {
	if a.keychain == nil { // without a cluster port, the keys never change
		return a.dir.Keys.Credential.Self().CA
	}
	return a.keychain.Load().Credential.Self().CA
}

func (a *Authority) handleCalls() {
	callRenew.Handle(a.calls, a.handleRenew)
	a.calls.server.HandleExpired(string(callRenew), func(ctx context.Context, from pki.Peer, request []byte) ([]byte, error) {
		r, err := a.handleRenew(ctx, from, request)
		if err != nil {
			return nil, err
		}
		return encode(r)
	})
	callCA.Handle(a.calls, func(ctx context.Context, from pki.Peer, r caRequest) (*caReport, error) {
		return a.handleStep(ctx, from.ID, &r)
	})
}

// handleRenew signs a new certificate for a member that calls over a connection made with its old one.
func (a *Authority) handleRenew(_ context.Context, from pki.Peer, request []byte) (renewal, error) {
	ca, now := a.signer(), a.now()
	if ca == nil {
		return renewal{}, &rpc.Error{Code: "no_authority", Text: "this server does not keep the CA's key"}
	}
	if now.After(from.NotAfter) {
		if m, ok := a.view.State().Member(table.MemberID(from.ID)); !ok || m.KeyHash != from.KeyHash {
			return renewal{}, &rpc.Error{Code: "not_a_member", Text: "the certificate has expired, and its owner is not a server of the cluster according to this log"}
		}
		a.logger.Info("expired certificate renewed", "member", from.ID, "name", from.Name, "expired", from.NotAfter)
	}
	chain, err := ca.Sign(request, from.Member, now, 0)
	return renewal{chain, a.keychain.Load().Bundle.PEM()}, err
}

// renewAtStart renews an old certificate when the member starts, if it has the CA's key. This cannot wait for the renewer, because other
// members refuse an expired certificate.
func (a *Authority) renewAtStart(now time.Time) error {
	k := a.keychain.Load()
	if a.signer() == nil || !k.Credential.Due(now) {
		return nil
	}
	var err error
	if k.Credential, _, err = a.signer().Issue(k.Credential.Key(), k.Credential.Self().Member, now); err != nil {
		return err
	}
	if !k.Bundle.Has(k.Credential.Self().CA) {
		return nil // in the middle of a rotation
	}
	a.logger.Info("certificate renewed", "expires", k.Credential.Self().NotAfter)
	return a.use(k)
}

// renew returns a new certificate for this member. It is signed here, or by the first member that has the CA's key.
func (a *Authority) renew(ctx context.Context, request []byte) ([]byte, *pki.Bundle, error) {
	k := a.keychain.Load()
	if ca := a.signer(); ca != nil {
		chain, err := ca.Sign(request, k.Credential.Self().Member, a.now(), 0)
		return chain, k.Bundle, err
	}
	caller := a.calls.caller
	if a.now().After(k.Credential.Self().NotAfter) {
		caller = caller.Expired()
		stop := startCaller(ctx, caller)
		defer stop()
	}
	errs := []error{errors.New("no other server")}
	for _, m := range a.view.State().Members {
		if m.ID == a.id {
			continue
		}
		at, err := a.calls.target(m.ID)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		r, err := callRenew.askWith(ctx, a.calls, caller, at, request)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		bundle, err := pki.ParseBundle(r.Bundle)
		return r.Chain, bundle, err
	}
	return nil, nil, errors.Join(errs...)
}

// renewalMargin is how long before its certificate expires a member reports that it cannot renew it.
const renewalMargin = 5 * 24 * time.Hour

// ListProblems returns a problem if the CA is not valid, or if this member's certificate has expired or is about to.
func (a *Authority) ListProblems(now time.Time) []problem.Problem {
	if a.calls == nil {
		return nil
	}
	if why := a.caProblem(now); why != "" {
		return problem.CAInvalid.If("", why)
	}
	return problem.MemberCertificate.If("", a.certificateProblem(now))
}

// certificateProblem explains that this member's certificate has expired or is about to, "" if neither.
func (a *Authority) certificateProblem(now time.Time) string {
	const hint = "start a member that has " + datadir.FileCAKey + " in its data directory, or copy that file to this member and restart it"
	switch end := a.keychain.Load().Credential.Self().NotAfter; {
	case now.After(end):
		return fmt.Sprintf("this member's certificate expired at %s, so the other members refuse it: %s", end.UTC().Format(time.DateTime+"Z"), hint)
	case now.After(end.Add(-renewalMargin)):
		return fmt.Sprintf("this member's certificate expires at %s and cannot be renewed: %s", end.UTC().Format(time.DateTime+"Z"), hint)
	}
	return ""
}

// caProblem explains that the CA is not valid now, "" if it is.
func (a *Authority) caProblem(now time.Time) string {
	k := a.keychain.Load()
	for _, ca := range k.Bundle.Certificates() {
		switch {
		case pki.FingerprintOf(ca) != k.Credential.Self().CA || now.Before(table.Epoch): // a clock that was never set has its own message
		case now.After(ca.NotAfter):
			return fmt.Sprintf("the cluster's CA expired at %s, so no machine can join: rootctl ca rotate",
				ca.NotAfter.UTC().Format(time.DateTime+"Z"))
		case now.Before(ca.NotBefore):
			return fmt.Sprintf("the cluster's CA begins only at %s, so no machine can join: if the clock is right now, run rootctl ca rotate",
				ca.NotBefore.UTC().Format(time.DateTime+"Z"))
		}
	}
	return ""
}

func (a *Authority) save(k pki.Keys) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now := a.keychain.Load().Bundle; a.signer() != nil && !slices.Equal(now.Fingerprints(), k.Bundle.Fingerprints()) {
		return errors.New("the CA was rotated meanwhile")
	}
	return a.dir.SaveKeys(k)
}

// use stores and uses keys. The lock is held, or nothing else runs yet.
func (a *Authority) use(k pki.Keys) error {
	if err := a.dir.SaveKeys(k); err != nil {
		return err
	}
	return a.keychain.Swap(k)
}

// handleStep performs one step of a rotation at this member, and reports the result.
func (a *Authority) handleStep(ctx context.Context, from pki.MemberID, r *caRequest) (*caReport, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r.Step != caNone {
		if err := a.step(ctx, from, r); err != nil {
			return nil, fmt.Errorf("%s the CA %s: %w", r.Step, r.Next, err)
		}
		a.logger.Info("CA rotation step done", "reason", string(r.Step), "ca", r.Next)
	}
	k := a.keychain.Load()
	report := &caReport{CA: k.Credential.Self().CA.String(), Expires: k.Credential.Self().NotAfter.UTC(), Bundle: k.Bundle.PEM()}
	for _, f := range k.Bundle.Fingerprints() {
		report.Trusts = append(report.Trusts, f.String())
	}
	if ca := a.signer(); ca != nil {
		report.Signs = ca.Fingerprint().String()
	}
	if a.dir.Next != nil {
		report.Next = a.dir.Next.Fingerprint().String()
	}
	return report, nil
}

func (a *Authority) step(ctx context.Context, from pki.MemberID, r *caRequest) error {
	k := a.keychain.Load()
	next, err := pki.ParseFingerprint(r.Next)
	if err != nil {
		return err
	}
	bundle, err := pki.ParseBundle(r.Bundle)
	if err != nil {
		return err
	}
	if !bundle.Has(next) || bundle.Cluster() != k.Bundle.Cluster() {
		return errors.New("the bundle does not belong to this rotation")
	}
	switch r.Step {
	case caTrust:
		for _, f := range k.Bundle.Fingerprints() {
			if !bundle.Has(f) {
				return fmt.Errorf("CA %s, which is trusted, is not in the bundle", f.Short())
			}
		}
		if err := a.keepNext(r, next); err != nil {
			return err
		}
		k.Bundle = bundle
	case caRenew:
		if !k.Bundle.Has(next) {
			return errors.New("it is not trusted yet")
		}
		if k.Credential, err = a.signedBy(ctx, from, r, next); err != nil {
			return err
		}
	case caForget:
		if k.Credential.Self().CA != next {
			return errors.New("it has not signed this server's certificate yet")
		}
		k.Bundle = bundle
	default:
		return fmt.Errorf("unknown step %q", r.Step)
	}
	if err := a.use(k); err != nil {
		return err
	}
	if r.Step != caForget {
		return nil
	}
	a.recheck()
	return a.dir.SaveNext(nil)
}

// keepNext stores the new CA's key until it is used, if this member has the key of the current CA.
func (a *Authority) keepNext(r *caRequest, next pki.Fingerprint) error {
	if a.signer() == nil || len(r.Key) == 0 {
		return nil
	}
	ca, err := pki.ParseAuthority(r.Key)
	if err != nil {
		return err
	}
	if ca.Fingerprint() != next {
		return errors.New("the key belongs to another CA")
	}
	return a.dir.SaveNext(ca)
}

// signedBy returns a certificate of the new CA for this member: signed here, or by the member that asks for the step.
func (a *Authority) signedBy(ctx context.Context, from pki.MemberID, r *caRequest, next pki.Fingerprint) (*pki.Credential, error) {
	old := a.keychain.Load().Credential
	if err := a.keepNext(r, next); err != nil {
		return nil, err
	}
	if ca := a.dir.Next; ca != nil && ca.Fingerprint() == next && a.signer() != nil {
		if err := a.dir.SaveAuthority(ca); err != nil {
			return nil, err
		}
		a.signs.Store(ca)
	}
	if old.Self().CA == next {
		return old, nil
	}
	k, err := a.reissue(ctx, from, old)
	if err == nil && k.Self().CA != next {
		err = fmt.Errorf("the new certificate is signed by CA %s", k.Self().CA.Short())
	}
	return k, err
}

// reissue returns a new certificate for the key of old. If this member cannot sign it, the member signer does.
func (a *Authority) reissue(ctx context.Context, signer pki.MemberID, old *pki.Credential) (*pki.Credential, error) {
	if ca := a.signer(); ca != nil {
		k, _, err := ca.Issue(old.Key(), old.Self().Member, a.now())
		return k, err
	}
	request, err := pki.NewRequest(old.Key())
	if err != nil {
		return nil, err
	}
	signed, err := callRenew.Ask(ctx, a.calls, table.MemberID(signer), request)
	if err != nil {
		return nil, err
	}
	return pki.NewCredential(old.Key(), signed.Chain)
}

// caSurvey is what all members report.
type caSurvey struct {
	members []fsm.Member
	reports []*caReport // of each member; nil if it did not answer
	errs    []error
}

func (a *Authority) survey(ctx context.Context) *caSurvey {
	v := &caSurvey{members: a.view.State().Members}
	v.reports, v.errs = a.askAll(ctx, v.members, &caRequest{Step: caNone})
	return v
}

func (a *Authority) askAll(ctx context.Context, members []fsm.Member, r *caRequest) ([]*caReport, []error) {
	reports, errs := make([]*caReport, len(members)), make([]error, len(members))
	var wg sync.WaitGroup
	for i := range members {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, stepTimeout)
			defer cancel()
			if id := members[i].ID; id == a.id {
				reports[i], errs[i] = a.handleStep(ctx, pki.MemberID(id), r)
			} else {
				// Members that forget the old CA close connections that were made with it, also those in use. A step can be repeated.
				for try := 0; try == 0 || try < 4 && errors.Is(errs[i], rpc.ErrLost); try++ {
					reports[i], errs[i] = callCA.Ask(ctx, a.calls, id, *r)
				}
			}
			if errs[i] != nil {
				reports[i], errs[i] = nil, fmt.Errorf("server %s: %w", members[i].Name, errs[i])
			}
		})
	}
	wg.Wait()
	return reports, errs
}

// next returns the target CA of a rotation, or "" if there is no rotation. This is the CA whose key members keep as the next one. Once all
// have dropped that copy, it is the CA that they sign with.
func (v *caSurvey) next() string {
	var next, signs string
	uneven := false
	for _, r := range v.reports {
		if r == nil {
			continue
		}
		if r.Next != "" && (next == "" || r.Next < next) {
			next = r.Next
		}
		signs = cmp.Or(signs, r.Signs)
		uneven = uneven || len(r.Trusts) != 1 || r.CA != r.Trusts[0]
	}
	if next == "" && uneven {
		return signs
	}
	return next
}

// step returns the first step that not all members have taken.
func (v *caSurvey) step(next string) caStep {
	all := func(done func(*caReport) bool) bool {
		return !slices.ContainsFunc(v.reports, func(r *caReport) bool { return r != nil && !done(r) })
	}
	switch {
	case next == "":
		return caNone
	case !all(func(r *caReport) bool { return slices.Contains(r.Trusts, next) }):
		return caTrust
	case !all(func(r *caReport) bool { return r.CA == next && (r.Signs == "" || r.Signs == next) }):
		return caRenew
	case !all(func(r *caReport) bool { return len(r.Trusts) == 1 && r.Next == "" }):
		return caForget
	}
	return caNone
}

func (v *caSurvey) status() *admin.CAStatus {
	next := v.next()
	st := &admin.CAStatus{Next: next, Step: string(v.step(next))}
	known := map[string]bool{}
	for i := range v.members {
		m := admin.CAMember{Name: v.members[i].Name}
		if r := v.reports[i]; r == nil {
			m.Error = v.errs[i].Error()
		} else {
			m.Certificate, m.Expires, m.Trusts, m.Signs = r.CA, r.Expires, r.Trusts, r.Signs
			bundle, err := pki.ParseBundle(r.Bundle)
			if err != nil {
				m.Error = err.Error()
				bundle = new(pki.Bundle)
			}
			for _, cert := range bundle.Certificates() {
				if f := pki.FingerprintOf(cert).String(); !known[f] {
					known[f] = true
					st.CAs = append(st.CAs, admin.CAInfo{Fingerprint: f, Made: cert.NotBefore.Add(pki.Backdate).UTC(), Expires: cert.NotAfter.UTC()})
				}
			}
		}
		st.Members = append(st.Members, m)
	}
	slices.SortFunc(st.CAs, func(a, b admin.CAInfo) int { return a.Made.Compare(b.Made) })
	return st
}

func (a *Authority) CAStatus(ctx context.Context) (*admin.CAStatus, error) {
	if a.calls == nil {
		return nil, noClusterPort("CA")
	}
	return a.survey(ctx).status(), nil
}

// RotateCA implements [admin.CA]. It takes one step at all members that have not taken it, and returns their progress.
func (a *Authority) RotateCA(ctx context.Context, o admin.RotateOptions) (*admin.CAStatus, error) {
	if a.calls == nil {
		return nil, noClusterPort(whatRotate)
	}
	v := a.survey(ctx)
	if err := errors.Join(v.errs...); err != nil {
		return nil, admin.Refuse(whatRotate, fmt.Sprintf("not all servers answer: %v", err), "start these servers, or remove them (rootctl server remove): a server that misses a step must join again")
	}
	next := v.next()
	r := &caRequest{Step: v.step(next), Next: next}
	if r.Step == caNone {
		if !o.Begin {
			return v.status(), nil
		}
		if err := a.begin(r, o.Force); err != nil {
			return nil, err
		}
	} else if ca := a.nextAuthority(); r.Step != caForget && (ca == nil || ca.Fingerprint().String() != next) {
		return nil, admin.Refuse(whatRotate, "this server does not have the key of the new CA, "+next, "run it on the server where the rotation began: rootctl ca status shows which ones sign with it")
	}
	if err := a.addBundle(v, r, a.nextAuthority()); err != nil {
		return nil, err
	}
	// This member first: if it fails here, no other member has begun.
	self := slices.DeleteFunc(slices.Clone(v.members), func(m fsm.Member) bool { return m.ID != a.id })
	others := slices.DeleteFunc(slices.Clone(v.members), func(m fsm.Member) bool { return m.ID == a.id })
	for _, part := range [][]fsm.Member{self, others} {
		if _, errs := a.askAll(ctx, part, r); errors.Join(errs...) != nil {
			return nil, admin.Refuse(whatRotate, errors.Join(errs...).Error(), "run the command again: it continues from here")
		}
	}
	return a.survey(ctx).status(), nil
}

// begin creates the new CA. The rotation starts only when this member has stored it.
func (a *Authority) begin(r *caRequest, force bool) error {
	if a.signer() == nil {
		return noCAKey(whatRotate)
	}
	made := a.signer().Certificate().NotBefore.Add(pki.Backdate).UTC()
	if age := a.now().Sub(made); -pki.Backdate <= age && age < freshCA && !force { // a CA from the future needs no force
		return admin.Refuse(whatRotate, fmt.Sprintf("the CA was made at %s, less than a day ago: the cluster is new, or a rotation has just been completed", made.Format(time.DateTime+"Z")),
			fmt.Sprintf("use --force to replace it now; from %s on that is not necessary", made.Add(freshCA).Format(time.DateTime+"Z")))
	}
	ca, err := pki.NewAuthority(a.signer().Cluster(), a.dir.Meta.ClusterLabel(), a.now())
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	r.Step, r.Next = caTrust, ca.Fingerprint().String()
	return a.dir.SaveNext(ca)
}

func noCAKey(what string) error {
	return admin.Refuse(what, "this server does not keep the CA's key", "run it on a server that does (ca.key in its data directory)")
}

// nextAuthority returns the CA whose key this member keeps for a rotation, nil if there is none.
func (a *Authority) nextAuthority() *pki.Authority {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.dir.Next
}

// addBundle completes a request with the CAs to trust: all that any member trusts and the new one, or the new one alone.
func (a *Authority) addBundle(v *caSurvey, r *caRequest, next *pki.Authority) (err error) {
	bundle := a.keychain.Load().Bundle
	if next != nil && r.Step != caForget {
		if bundle, err = bundle.With(next.Certificate()); err != nil {
			return err
		}
		if r.Key, err = next.PEM(); err != nil {
			return err
		}
	}
	for _, report := range v.reports {
		more, err := pki.ParseBundle(report.Bundle)
		if err != nil {
			return err
		}
		for _, cert := range more.Certificates() {
			if bundle, err = bundle.With(cert); err != nil {
				return err
			}
		}
	}
	if r.Step == caForget {
		for _, f := range bundle.Fingerprints() {
			if f.String() == r.Next {
				continue
			}
			if bundle, err = bundle.Without(f); err != nil {
				return err
			}
		}
	}
	r.Bundle = bundle.PEM()
	return nil
}

package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// Causes for which an invitation lets nobody in.
var (
	ErrUnknownCode = &Rejection{
		http.StatusNotFound, "There is no such invitation. Was all of it copied, without a mistake? Its network may also have been deleted.",
	}
	ErrUsed = &Rejection{http.StatusGone, "This invitation is used up: ask for a new one."}

	errOwnerBlocked = &Rejection{http.StatusForbidden, "This invitation was made for a person who may no longer use the network."}
)

// usable returns an invitation that has neither expired nor been revoked. It may be used up: its devices can run it again.
func usable(from records.Source, code string, now time.Time) (*records.Invitation, error) {
	switch v := records.Invitations.Get(from, hashOf(code)); {
	case v == nil:
		return nil, ErrUnknownCode
	case namesBlockedPerson(from, v.Owner):
		return nil, errOwnerBlocked
	case v.Revoked:
		return nil, &Rejection{http.StatusGone, "This invitation was revoked."}
	case !now.Before(v.Expires):
		return nil, &Rejection{http.StatusGone, fmt.Sprintf("This invitation expired at %s: ask for a new one.", v.Expires.Format(TimeFormat))}
	default:
		return v, nil
	}
}

// mayUse returns the device that an invitation lets in, or why it does not. That may be [ErrIsIn].
func mayUse(s *fsm.State, v *records.Invitation, address vl1.Address, now time.Time) (*network.Device, error) {
	if v.MovesFrom != 0 {
		return nil, mayMove(s, v, address, now)
	}
	if v.Replaces != 0 {
		return mayReplace(s, v, address, now)
	}
	d, err := admissible(s, v.Network, address, now)
	switch {
	case errors.Is(err, ErrIsIn):
		return d, checkFurtherGrant(s, v, d.At(now.UnixMilli()))
	case err == nil && v.Used >= v.Uses:
		return nil, ErrUsed
	}
	return d, err
}

// Invitation returns the invitation with a code, unless it has expired, is obsolete or was revoked.
func (a *Service) Invitation(code string) (*records.Invitation, error) {
	s := a.state()
	v, err := usable(records.In(s), code, a.now())
	if err == nil && stateOf(s, v, a.now()) == admin.InvitationObsolete {
		err = checkReplaced(s, v, a.now())
	}
	return v, err
}

// Check returns why an invitation will not let a device in, or [ErrIsIn].
func (a *Service) Check(code string, address vl1.Address) (*records.Invitation, error) {
	s := a.state()
	v, err := usable(records.In(s), code, a.now())
	if err == nil {
		_, err = mayUse(s, v, address, a.now())
	}
	return v, err
}

// Redeem lets a device in. If the device would gain nothing, no use is spent and the error is [ErrIsIn]. For the device of the last use
// the result is nil instead, so that a request whose answer was lost can be repeated.
func (a *Service) Redeem(ctx context.Context, code string, who Applicant) error {
	v, err := a.Check(code, who.Address)
	if errors.Is(err, ErrIsIn) { // by this member's view; the others may have shut it out
		if err := a.o.Log.Confirm(ctx, "let a device in"); err != nil {
			return err
		}
		v, err = a.Check(code, who.Address)
	}
	switch {
	case errors.Is(err, ErrIsIn) && v.Last == who.Address:
		return nil
	case err != nil:
		return err
	}
	if err := a.awaitAsking(ctx, v.Network, who); err != nil {
		return err
	}
	what := fmt.Sprintf("device %s let into network %s, from %s", who.Address, v.Network, who.From)
	if v.Replaces != 0 {
		what += ", in place of device " + v.Replaces.String()
	}
	ctx = admin.WithAttempt(ctx, &admin.Attempt{By: fsm.InvitationAuthor + v.ID(), What: what})
	use := func(tx *records.Tx) error { return a.use(tx, code, who) }
	switch err := a.letIn(ctx, guard.Invitation, "redeem invitation "+v.ID(), use); {
	case err == nil:
		a.Admitted.Add(1)
	case !errors.Is(err, ErrIsIn):
		return err
	}
	return nil
}

// IsInOnlyBy reports whether an invitation is the only reason why a device is in its network. The holder of a link can name any device,
// so only then may an answer show the name and the addresses of the device.
func (a *Service) IsInOnlyBy(v *records.Invitation, address vl1.Address) bool {
	d, known := a.state().Networks.Device(v.Network, address)
	if !known {
		return false
	}
	if d.Unrecorded() { // without grants, an invitation is never spent on a device that is in
		return !isFinalized(a.state())
	}
	isOtherAccess := func(g network.Grant) bool { return g.Kind != network.SetByHand && !isFrom(d, g, v) }
	return !slices.ContainsFunc(d.Reasons(), isOtherAccess)
}

// use counts a use of an invitation, and admits its device.
func (a *Service) use(tx *records.Tx, code string, who Applicant) error {
	v, err := usable(tx, code, a.now())
	if err != nil {
		return err
	}
	d, err := mayUse(tx.State, v, who.Address, a.now())
	if err != nil {
		return err
	}
	if err := checkSite(tx.State, v, who); err != nil {
		return err
	}
	if v.Owner != "" && isBarred(tx, v.Owner) {
		return errOwnerBlocked
	}
	v.Used++
	v.Last = who.Address
	if isFinalized(tx.State) {
		v.Granted++
	}
	records.Invitations.Put(tx, v)
	if v.Replaces != 0 {
		replace(tx, v, d, who, a.now())
		return nil
	}
	terms := &netadmin.Admission{
		Kind: network.FromInvitation, From: v.ID(), Name: cmp.Or(v.Name, CleanName(who.Name)), For: seconds(v.ForSeconds),
		Ephemeral: v.Ephemeral, Tags: v.Tags, Capabilities: v.Capabilities, Bridge: v.Bridge, Vouched: v.Name != "",
	}
	// The holder of an invitation can name any device. An owner gains rights over it, so only a device that is new gets one.
	if isNew := !d.Authorized || !d.Edited; isNew && d.Owner == "" {
		terms.Owner, terms.Note = v.Owner, v.Note
	}
	a.admit(tx, d, terms)
	addGateway(tx, v, who)
	return nil
}

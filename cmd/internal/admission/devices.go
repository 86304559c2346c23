package admission

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"
	"unicode"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// Applicant is a device that wants to get in.
type Applicant struct {
	Address  vl1.Address
	Name     string         // that it suggests; any text
	From     netip.Addr     // of the request, for the audit log
	Patience time.Duration  // how long the request waits until the device asks for the network
	Subnets  []netip.Prefix // of its interfaces, as the line of a gateway reports them
}

var (
	errBarred = &Rejection{http.StatusForbidden, "An operator has blocked this device, and only an operator can authorize it again."}
	// ErrIsIn is returned for a device that needs no admission.
	ErrIsIn = errors.New("the device is in the network already")
)

// letIn runs the transaction of an invitation or a sign-in.
func (a *Service) letIn(ctx context.Context, way guard.Way, what string, decide func(*records.Tx) error) error {
	request := &guard.Request{Way: way}
	err := a.records.Edit(guard.With(ctx, request), what, decide)
	switch {
	case errors.Is(request.Refusal, netadmin.ErrNoAddress):
		return &Rejection{http.StatusConflict, "The network has no free IP address for this device. Ask an operator to widen its pool."}
	case errors.Is(request.Refusal, netadmin.ErrNameTaken):
		return &Rejection{http.StatusConflict, "Another device has taken the name of this one. Ask an operator to rename and authorize it."}
	}
	return err
}

// CleanName makes a name of what a device or a stranger has sent.
func CleanName(text string) string {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, strings.ToValidUTF8(text, ""))
	return strings.TrimSpace(strings.ToValidUTF8(text[:min(len(text), maxText)], ""))
}

// awaitAsking returns when a device is asking for a network, and this member has all changes.
func (a *Service) awaitAsking(ctx context.Context, id vl2.NetworkID, who Applicant) error {
	if err := a.o.Log.Confirm(ctx, "let a device in"); err != nil {
		return err
	}
	asking := func() bool {
		_, err := a.o.Networks.Asking(ctx, id, who.Address)
		return err == nil
	}
	patience, cancel := context.WithTimeout(ctx, who.Patience)
	defer cancel()
	if !asking() && !wait.Until(patience, 200*time.Millisecond, asking) {
		text := fmt.Sprintf("Device %s is not asking for network %s. Has it joined this network? "+
			"If it joined earlier and was refused, try again in a minute, because it asks only that often.", who.Address, id)
		return &Rejection{http.StatusConflict, text}
	}
	return nil
}

// admissible returns a device that may be let in, or why not. The error is [ErrIsIn] if there is no need.
func admissible(s *fsm.State, id vl2.NetworkID, address vl1.Address, now time.Time) (*network.Device, error) {
	rule, hasRule := s.Access.Rule(address)
	switch d, known := s.Networks.Device(id, address); {
	case hasRule && rule.Verdict == fsm.AccessDeny, known && d.Barred():
		return nil, errBarred
	case !known:
		return &network.Device{Network: id, Address: address}, nil
	case d.HasAccess(now.UnixMilli()) && d.Edited: // otherwise a public network has let it in, without a name
		return d, ErrIsIn
	default:
		return d, nil
	}
}

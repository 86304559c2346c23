package admin

import (
	"context"
	"errors"
	"net/http"
	"reflect"

	"github.com/rootd/rootd/transport/internal/limits"
)

// This file is the gate that every request passes before any work is done for it. The limits are the tags "limit" of the request's type:
// see package limits. The log checks again what it stores, because it must not trust the member that proposes an entry.

// CheckRequest refuses a request in which a text or a list exceeds its limit, or a text has a control character. The admin API calls it
// for each route. Other front ends must call it before they pass a request to a source.
//
// It reads from the source only to accept a faulty text that an earlier release has stored.
func CheckRequest(ctx context.Context, source, request any) error {
	stored := func() any { return storedFor(ctx, source, request) }
	if err := limits.Of(reflect.TypeOf(request)).Check(request, stored); err != nil {
		return refusalOf(err)
	}
	return nil
}

// CheckValue is [CheckRequest] for a part of a request that was read from a file, such as [DeviceSettings]. stored is the value that it
// replaces, or nil.
func CheckValue(value, stored any) error {
	if err := limits.Of(reflect.TypeOf(value)).Check(value, func() any { return stored }); err != nil {
		return err
	}
	return nil
}

// refusalOf converts the error of reading or checking a request.
func refusalOf(err error) *Error {
	refusal := &Error{Status: http.StatusBadRequest, Why: err.Error()}
	if field, ok := errors.AsType[*limits.Error](err); ok {
		refusal.Hint = field.Hint
	}
	return refusal
}

// storedFor returns the present state of what a request changes. If that cannot be read, it returns nil, and no text is exempt.
func storedFor(ctx context.Context, source, request any) any {
	switch q := request.(type) {
	case *Change:
		return storedNetwork(ctx, source, q)
	case *DeviceChanges:
		return storedDevices(ctx, source, q)
	case *Proposal:
		return []any{storedNetwork(ctx, source, q.Change), storedDevices(ctx, source, q.Devices)}
	case *SignInPolicy, *GroupRole, *Provider:
		if from, ok := source.(SignIn); ok {
			status, _ := from.SignInStatus(ctx)
			return storedSignIn(status, request)
		}
	}
	return nil
}

func storedNetwork(ctx context.Context, source any, c *Change) *Network {
	from, ok := source.(Networks)
	if !ok || c == nil || c.ID == 0 {
		return nil
	}
	n, _ := from.ShowNetwork(ctx, c.ID)
	return n
}

func storedDevices(ctx context.Context, source any, c *DeviceChanges) (all []DeviceSettings) {
	from, ok := source.(Networks)
	if !ok || c == nil {
		return nil
	}
	prefix := ""
	if len(c.Devices) == 1 {
		prefix = c.Devices[0].Address.String()
	}
	_ = from.Devices(ctx, c.Network, prefix, func(d *Device) error {
		if CheckValue(&d.DeviceSettings, nil) != nil {
			all = append(all, d.DeviceSettings)
		}
		return nil
	})
	return all
}

// storedSignIn returns the part of the settings that a request replaces. The rules of one network exempt no text in another.
func storedSignIn(status *SignInStatus, request any) any {
	q, ofNetwork := request.(*SignInPolicy)
	switch {
	case status == nil:
		return nil
	case !ofNetwork:
		return []any{status.Provider, status.Roles}
	}
	for _, p := range status.Networks {
		if p.Network == q.Network {
			return p
		}
	}
	return nil
}

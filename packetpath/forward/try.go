package forward

import (
	"context"
	"errors"
)

// Try checks now whether the target of a port answers this member. It returns "" if the member has no target for the port. A UDP target
// fails only if it refuses the packet.
func (f *Forwarder) Try(ctx context.Context, p Port) (to string, err error) {
	t, ok := f.target(p)
	if !ok {
		return "", nil
	}
	once := &check{Port: p, target: t}
	if err := f.try(ctx, once); err != nil {
		return t.to, errors.New(reason(err))
	}
	return t.to, nil
}

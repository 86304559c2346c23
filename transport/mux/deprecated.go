package mux

import "context"

// Herald is the former name of [Mux.NotifySuperseded].
//
// Deprecated: Use [Mux.NotifySuperseded].
func (m *Mux) Herald(ctx context.Context, address string) error {
	return m.NotifySuperseded(ctx, address)
}

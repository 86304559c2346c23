package cluster

import (
	"context"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

var _ admin.RelayWatcher = (*AccessEditor)(nil)

// Relayed implements [admin.RelayWatcher].
func (e *AccessEditor) Relayed(ctx context.Context) (*admin.RelayedDevices, error) {
	devices, unasked := e.allRelaying(ctx, e.view.State())
	return &admin.RelayedDevices{Devices: append([]vl1.Address{}, devices...), Unasked: unasked}, nil
}

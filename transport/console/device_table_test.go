package console

import (
	"context"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// Devices lists nothing: the download is not a page, so [TestNames] must not look for markup in it. TestDeviceImportInConsole checks it.
func (m *member) Devices(context.Context, vl2.NetworkID, string, func(*admin.Device) error) error {
	return nil
}

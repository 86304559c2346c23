package packetpath

import "github.com/rootd/rootd/packetpath/internal/reset"

// SweepForFailedRoot does what follows the verdict that the other root has failed.
func (r *Root) SweepForFailedRoot() { r.shared.Resets.AddSweep(reset.RootFailed) }

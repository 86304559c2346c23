package packetpath

import "github.com/rootd/rootd/packetpath/internal/recovery"

// SweepForFailedRoot does what follows the verdict that the other root has failed.
func (r *Root) SweepForFailedRoot() { r.repairs.AddFailure(recovery.RootFailed, 0) }

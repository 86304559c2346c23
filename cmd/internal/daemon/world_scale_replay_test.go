//go:build replay

package daemon

import "github.com/rootd/rootd/packetpath"

func init() { scalePace = packetpath.ScalePace }

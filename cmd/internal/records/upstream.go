package records

import (
	"fmt"
	"time"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/transport/vl1"
)

// ForeignPlanet has the planet on which the cluster is a guest. A restore takes back the choice of the planet, but not its updates.
var ForeignPlanet = declareSingle(GoesBack, Collection[Upstream]{
	Name: "upstream", Noun: "upstream", Level: asDocuments,
	Describe: func(u *Upstream) string {
		if w := u.World(); w != nil {
			return parts(fmt.Sprintf("planet %x", w.ID), when(u.Forward, "forwards"), when(u.NoRelay, "no relay"))
		}
		return "off"
	},
	Merge: func(now, then *Upstream) *Upstream {
		if is, was := now.World(), then.World(); (is == nil) != (was == nil) || is != nil && is.ID != was.ID {
			now.SetPlanet(then.Planet, time.Time{})
		}
		now.Forward, now.NoRelay = then.Forward, then.NoRelay
		return now
	},
	Opens: func(now, next *Upstream) string {
		return when(next.Planet != nil && (now == nil || now.Planet == nil), "devices of the foreign planet reach the cluster again")
	},
})

// Upstream is what the cluster knows about foreign roots.
type Upstream struct {
	Planet  []byte `json:"planet,omitempty"`
	Forward bool   `json:"forward,omitempty"`
	NoRelay bool   `json:"no_relay,omitempty"` // devices of the foreign planet should not relay through the cluster
	// Changed rises with each new planet, and when an operator sets the same one again. It is the timestamp of the moon, in ms.
	Changed uint64         `json:"changed,omitempty"`
	Speaker table.MemberID `json:"speaker,omitempty"`
	// Foreign has the roots of the cluster's own planet that are not a rootd, with the version that they had when that was found.
	Foreign map[vl1.Address]string `json:"foreign,omitempty"`
}

// On reports whether there is any foreign root.
func (u *Upstream) On() bool { return u.Planet != nil || len(u.Foreign) > 0 }

// World returns the foreign planet, or nil.
func (u *Upstream) World() *vl1.World {
	w, _, err := vl1.DecodeWorld(u.Planet)
	if err != nil {
		return nil
	}
	return w
}

// SetPlanet replaces the foreign planet.
func (u *Upstream) SetPlanet(raw []byte, now time.Time) {
	u.Planet, u.Changed = raw, max(u.Changed+1, uint64(max(0, now.UnixMilli())))
}

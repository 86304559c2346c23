package records

import (
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// FormerPlanets are the planets that invited computers had before. An operator can choose one as the upstream; nothing else uses them.
var FormerPlanets = declare(Bookkeeping, Collection[FormerPlanet]{Name: "upstream.former", Noun: "former planet", Level: 8, Limit: 5})

// FormerPlanet is a planet file that the holder of an invitation has sent.
type FormerPlanet struct {
	Row
	Planet     []byte      `json:"planet"`
	Device     vl1.Address `json:"device"`
	Invitation string      `json:"invitation"`
	From       netip.Addr  `json:"from"` // of the request
	At         time.Time   `json:"at"`
}

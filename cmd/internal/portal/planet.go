package portal

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/rootd/rootd/transport/install"
)

// planetPath lies beside the invitations. The path below it is that of [install.Links]: only a device that was invited has its token.
const planetPath = "/i/job"

// forever is the latest time at which a token can expire.
var forever = time.Unix(math.MaxUint32, 0)

func (p *Portal) currentPlanet(context.Context) (install.Planet, error) {
	if planet := p.state().Planet; planet != nil {
		return install.Planet{World: planet.World}, nil
	}
	return install.Planet{}, errUnavailable
}

func (p *Portal) servePlanet(w http.ResponseWriter, r *http.Request) {
	key, err := p.pinned()
	if err != nil {
		p.answerScript(w, "", err)
		return
	}
	http.StripPrefix(planetPath, key.links).ServeHTTP(w, r)
}

// job returns where devices fetch the planet if the servers get new addresses, or nil if the portal has no domain name. They need the
// pinned key, so they pass by a web server in front.
func (p *Portal) job() *install.Job {
	address, own := p.pages().URL, p.o.Listens()
	u, err := url.Parse(address)
	key, noKey := p.pinned()
	if err != nil || noKey != nil || u.Scheme != "https" || isAddress(address) || !own.IsValid() {
		return nil
	}
	port := own.Port()
	if outside, err := strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16); err == nil && !p.o.Proxied { // a router may forward another port
		port = uint16(outside)
	}
	return &install.Job{Name: u.Hostname(), Port: port, Path: planetPath + "/" + key.links.Token(forever) + "/planet", Pin: key.pin}
}

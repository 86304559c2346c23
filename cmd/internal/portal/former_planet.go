package portal

import (
	"encoding/hex"
	"net/http"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/install"
)

// noteFormerPlanet passes on the planet that an install command has replaced. The device is in already, so a failure is only logged.
func (p *Portal) noteFormerPlanet(r *http.Request) {
	raw, err := hex.DecodeString(r.PostFormValue("planet"))
	if err != nil || len(raw) == 0 || len(raw) > install.MaxFormerPlanet || p.o.NoteFormerPlanet == nil {
		return
	}
	a, err := deviceOf(r)
	if err != nil {
		return
	}
	v, err := p.Admission.Invitation(codeOf(r))
	if err != nil {
		return
	}
	f := &records.FormerPlanet{Planet: raw, Device: a, Invitation: v.ID(), From: sourceOf(r).WithZone(""), At: p.now().Truncate(time.Second)}
	if err := p.o.NoteFormerPlanet(r.Context(), f, v.Last == a); err != nil {
		p.o.Logger.Debug("the former planet of a device was not stored", "error", err)
	}
}

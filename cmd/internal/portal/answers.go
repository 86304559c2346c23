package portal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

func reject(status int, text string) *admission.Rejection {
	return &admission.Rejection{Status: status, Text: text}
}

var errUnavailable = reject(http.StatusServiceUnavailable, "The servers cannot change anything at the moment: try again in a minute.")

// public returns what the public may read of an error.
func (p *Portal) public(err error) *admission.Rejection {
	if r, ok := errors.AsType[*admission.Rejection](err); ok {
		return r
	}
	p.o.Logger.Warn("a device was not let in", "error", err)
	if errors.Is(err, admin.ErrRefused) {
		return reject(http.StatusConflict, "The network cannot take this device. The log of the server has the cause.")
	}
	return errUnavailable
}

func deviceOf(r *http.Request) (vl1.Address, error) {
	a, err := vl1.ParseAddress(strings.ToLower(strings.TrimSpace(r.PostFormValue("device"))))
	if err != nil {
		return 0, reject(http.StatusConflict, "That is not the address of a device. It has ten letters and digits, and ZeroTier shows it.")
	}
	return a, nil
}

// askingWithin is how long a script waits for its device. One that has just joined may have to find the root first.
const askingWithin = 12 * time.Second

// welcome returns the sentence for a device that is in.
func (p *Portal) welcome(ctx context.Context, id vl2.NetworkID, a vl1.Address) (text string) {
	n, err := p.o.Networks.Admin().ShowNetwork(ctx, id)
	if err != nil {
		return "The network was deleted."
	}
	_ = p.o.Networks.Admin().Devices(ctx, id, a.String(), func(d *admin.Device) error { // the address is valid
		text = fmt.Sprintf("This device is in the network %s as %s", cmp.Or(n.Name, id.String()), cmp.Or(d.DNSNameText(), d.Name, a.String()))
		for _, ip := range d.IPs {
			text += ", " + ip.Addr().String()
		}
		if !d.Until.IsZero() {
			text += ", until " + d.Until.Format(admission.TimeFormat)
			if d.Owner != "" && p.Admission.Provider() != nil {
				text += ". Its owner can renew that at any time, at " + p.pages().URL + "/signin"
			}
		}
		return nil
	})
	if p.o.Networks.OffersExitNode(id, a) {
		text += fmt.Sprintf(". To reach the internet through the network's exit node: zerotier-cli set %s allowDefault=1 "+
			"(in the apps: route all traffic through ZeroTier)", id)
	}
	return text + "."
}

package portal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// rejection is a cause that the public may read. The scripts try the next member unless the status is 403, 404, 409 or 410.
type rejection struct {
	status int
	text   string
}

func (r *rejection) Error() string { return r.text }

var (
	errBarred      = &rejection{http.StatusForbidden, "An operator has shut this device out, and only an operator can let it in again."}
	errUnavailable = &rejection{http.StatusServiceUnavailable, "The servers cannot change anything at the moment: try again in a minute."}
	errIsIn        = errors.New("the device is in the network already")
)

// public returns what the public may read of an error.
func (p *Portal) public(err error) *rejection {
	if r, ok := errors.AsType[*rejection](err); ok {
		return r
	}
	p.o.Logger.Warn("a device was not let in", "error", err)
	if errors.Is(err, admin.ErrRefused) {
		return &rejection{http.StatusConflict, "The network cannot take this device. The log of the server has the cause."}
	}
	return errUnavailable
}

// refusal turns an error into one for the admin API.
func refusal(err error) error {
	if _, explained := errors.AsType[*admin.Error](err); explained {
		return err
	}
	return admin.Refuse("", err.Error(), "")
}

func deviceOf(r *http.Request) (vl1.Address, error) {
	a, err := vl1.ParseAddress(strings.ToLower(strings.TrimSpace(r.PostFormValue("device"))))
	if err != nil {
		return 0, &rejection{http.StatusConflict, "That is not the address of a device. It has ten letters and digits, and ZeroTier shows it."}
	}
	return a, nil
}

// cleanName makes a name of what a device or a stranger has sent.
func cleanName(text string) string {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, strings.ToValidUTF8(text, ""))
	return strings.TrimSpace(strings.ToValidUTF8(text[:min(len(text), maxText)], ""))
}

// askingWithin is how long a request waits for its device. One that has just joined may have to find the root first.
const askingWithin = 12 * time.Second

// awaitAsking returns when a device is asking for a network, and this member has all changes.
func (p *Portal) awaitAsking(ctx context.Context, id vl2.NetworkID, a vl1.Address, limit time.Duration) error {
	if err := p.o.Cluster.Confirm(ctx, "let a device in"); err != nil {
		return err
	}
	asking := func() bool { _, err := p.o.Networks.Asking(ctx, id, a); return err == nil }
	patience, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !asking() && !wait.Until(patience, 200*time.Millisecond, asking) {
		return &rejection{http.StatusConflict, fmt.Sprintf("Device %s is not asking for network %s. Has it joined this network, as the steps say?", a, id)}
	}
	return nil
}

// admissible returns a device that may be let in, or why not. The error is [errIsIn] if there is no need.
func (p *Portal) admissible(s *fsm.State, id vl2.NetworkID, a vl1.Address) (*network.Device, error) {
	rule, hasRule := s.Access.Rule(a)
	switch d, known := s.Networks.Device(id, a); {
	case hasRule && rule.Verdict == fsm.AccessDeny, known && d.Barred():
		return nil, errBarred
	case !known:
		return &network.Device{Network: id, Address: a}, nil
	case d.HasAccess(p.now().UnixMilli()) && d.Edited: // otherwise a public network has let it in, without a name
		return d, errIsIn
	default:
		return d, nil
	}
}

// welcome returns the sentence for a device that is in.
func (p *Portal) welcome(ctx context.Context, id vl2.NetworkID, a vl1.Address) (text string) {
	n, err := p.o.Networks.ShowNetwork(ctx, id)
	if err != nil {
		return "The network was deleted."
	}
	_ = p.o.Networks.Devices(ctx, id, a.String(), func(d *admin.Device) error { // the address is valid
		text = fmt.Sprintf("This device is in the network %s as %s", cmp.Or(n.Name, id.String()), cmp.Or(d.DNSName, d.Name, a.String()))
		for _, ip := range d.IPs {
			text += ", " + ip.Addr().String()
		}
		if !d.Until.IsZero() {
			text += ", until " + d.Until.Format(timeFormat)
		}
		return nil
	})
	return text + "."
}

const timeFormat = "2006-01-02 15:04 UTC"

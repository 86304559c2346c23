package controller

import (
	"context"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// A device may come to a cut-off member with a certificate of membership that is dated after this member's horizon. Other devices would
// refuse an earlier one. The member may sign the same time again, because a revocation that covers one certificate covers both. But a
// device that was shut out could report any time. So the member asks the device for the certificate, and checks the signature.

const (
	// presentWithin is how long a request waits for the certificate. The device repeats its request after five seconds.
	presentWithin  = time.Second
	presentedQueue = 4096
)

// presented is the start of a device's credentials, where the certificate of membership is.
type presented struct {
	device vl1.Address
	size   int
	start  [vl2.MaxMembership]byte
}

// askForCertificate asks a device for its certificate if that may be dated after the horizon. It reports whether it has asked. The request
// then returns to the queue a moment later.
func (w *worker) askForCertificate(state *fsm.State, q *packetpath.NetworkRequest, seen *device) bool {
	if q.Time <= network.Horizon(state.CertificateTime()) || q.Time == seen.issued.Load() {
		return false
	}
	w.expectCertificates()
	w.out.Refuse(q, vl1.ErrorNeedMembership)
	again := *q
	again.Time = 0 // so that it gets an answer
	time.AfterFunc(presentWithin, func() { w.Asked(&again) })
	return true
}

// expectCertificates makes the controller read the credentials that devices send in the next seconds.
func (c *Controller) expectCertificates() {
	c.presentUntil.Store(wait.Millis() + 3*presentWithin.Milliseconds())
}

// endExpecting stops that when the time is over. So the packet path need not read a clock.
func (c *Controller) endExpecting() {
	if until := c.presentUntil.Load(); wait.Millis() > until {
		c.presentUntil.CompareAndSwap(until, 0)
	}
}

// Presented implements [packetpath.CredentialsReceiver].
func (c *Controller) Presented(device vl1.Address, payload []byte) {
	if c.presentUntil.Load() == 0 {
		return // devices send their credentials to the services of the root, too
	}
	p := presented{device: device}
	p.size = copy(p.start[:], payload)
	select {
	case c.presented <- p:
	default:
	}
}

// readPresented checks the certificates and takes the addresses that devices present, until ctx ends.
func (c *Controller) readPresented(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case p := <-c.presented:
			c.acceptCertificate(p.device, p.start[:p.size])
		case list := <-c.addressLists:
			c.lans.take(&list)
		}
	}
}

func (c *Controller) acceptCertificate(from vl1.Address, certificate []byte) {
	m, ok := vl2.DecodeMembership(certificate)
	if !ok || m.Device != from {
		return
	}
	state, signer := c.view.State(), c.signer(m.Network)
	record, known := state.Networks.Device(m.Network, from)
	if !known || signer == nil {
		return
	}
	if c.monitor != nil {
		c.monitor.Presented(gateway.Key{Network: m.Network, Device: from})
	}
	seen := c.devices.get(deviceKey{m.Network, from})
	beyondHorizon, fromFuture := m.Issued > network.Horizon(state.CertificateTime()), m.Latest > c.clock.peek()+maxPresented
	if (beyondHorizon || fromFuture) && m.SignedBy(&signer.Key) {
		if beyondHorizon {
			seen.raiseMembership(m.Issued)
		}
		if fromFuture && record.Authorized {
			c.clock.sawLater(m.Latest)
		}
	}
	n, _ := state.Networks.Network(m.Network)
	c.answeredCall(seen, n, record, &m)
}

package fsm

import (
	"fmt"

	"github.com/rootd/rootd/fsm/network"
)

// The commands for virtual networks. Package network applies them.
type (
	// Network creates, changes or deletes a network.
	Network struct{ network.Change }
	// Devices sets or removes devices, all of them or none.
	Devices struct{ network.DeviceChanges }
	// Asked reports devices that requested a network and are not in the log, or not up to date.
	Asked struct{ network.AskedDevices }
	// Controller adds or removes an identity whose networks the cluster serves.
	Controller struct{ network.ControllerChange }
)

func (*Network) Kind() Kind           { return KindNetwork }
func (Devices) Kind() Kind            { return KindDevices }
func (Asked) Kind() Kind              { return KindAsked }
func (*Controller) Kind() Kind        { return KindController }
func (c *Network) payload(w *wire)    { networkWire(w, &c.Change) }
func (c Devices) payload(w *wire)     { c.wire(w) }
func (c *Devices) wire(w *wire)       { networkWire(w, &c.DeviceChanges) }
func (c Asked) payload(w *wire)       { c.wire(w) }
func (c *Asked) wire(w *wire)         { networkWire(w, &c.AskedDevices) }
func (c *Controller) payload(w *wire) { networkWire(w, &c.ControllerChange) }

// networkWire encodes or decodes a payload of package network.
func networkWire(w *wire, c network.Command) {
	var err error
	if w.put {
		w.b, err = network.Append(w.b, c)
	} else {
		err = network.Read(w.take(len(w.b)), c)
	}
	if err != nil {
		w.refuse(fmt.Errorf("%w: %w", ErrMalformed, err))
	}
}

func (c *Network) apply(f *FSM) error {
	err := f.nets.Network(f.at, f.st.Time, &c.Change)
	if err == nil && c.Op != network.NetworkSet {
		f.networkChanged(c.To.ID)
	}
	return err
}

func (c Devices) apply(f *FSM) error { return f.nets.Devices(f.at, f.st.Time, c.DeviceChanges) }

func (c Asked) apply(f *FSM) error {
	f.nets.Asked(f.at, f.st.Time, c.AskedDevices)
	return nil
}

func (c *Controller) apply(f *FSM) error {
	return f.nets.Controller(f.at, f.st.Time, &c.ControllerChange)
}

// maxNetsBlock is the largest size of a block of networks. A block ends after wantNetsBlock bytes.
const (
	maxNetsBlock  = 1 << 20
	wantNetsBlock = 256 << 10
)

func writeNetworks(out *blockWriter, nets *network.Set) {
	if nets.Empty() || out.err != nil {
		return
	}
	out.err = nets.Records(func(record []byte) error {
		out.b = append(out.b, record...)
		out.flushAt(blockNets, wantNetsBlock-blockHeader)
		return out.err
	})
	out.flush(blockNets)
}

func (sr *snapshotReader) networks(b []byte) error {
	if sr.nets == nil {
		sr.nets = network.NewWriter(nil)
	}
	if err := sr.nets.Load(b); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}

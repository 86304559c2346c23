package why

import (
	"fmt"
	"math"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

const (
	// mostLoss is the loss of a round trip, in percent, from which a path counts as broken. TCP is very slow by then, and a path that loses
	// one packet in a hundred rarely gets there by chance.
	mostLoss = 8
	// A direct path is slow if its round trip is half as long again as that through the servers, and longer by at least leastGain.
	leastGain = 30 * time.Millisecond
)

// CanMeasure reports whether frames pass in both directions. With patient, it also waits for relayed devices to find a direct path.
func (o *Observation) CanMeasure(patient bool) bool {
	mayChange := patient && (o.Sender.relayed() || o.Receiver.relayed())
	return (o.Sender.Seen & o.Receiver.Seen).Has(HearsPeer) && !mayChange
}

// IsMeasured reports whether all samples were sent, and have arrived or are lost.
func (o *Observation) IsMeasured() bool {
	const slack = 400 * time.Millisecond
	a, b := &o.Sender.Readings, &o.Receiver.Readings
	if a.Sent < Samples || b.Sent < Samples {
		return false
	}
	hasAll := func(from, to *Readings) bool { return from.Confirmed >= from.Sent && to.Arrived.Count >= from.Sent }
	isOver := min(a.SinceLast, b.SinceLast) > slack+a.Echoes.mean()+b.Echoes.mean()+max(0, a.Arrived.mean()+b.Arrived.mean())
	return (hasAll(a, b) && hasAll(b, a)) || isOver
}

// qualities returns the quality of the path that the devices use, and that of the way through their members. ok is false if no sample has
// made the whole way, although other frames have: then a client or a member does not pass samples on.
func (o *Observation) qualities() (inUse, throughMembers admin.PathQuality, ok bool) {
	a, b := &o.Sender.Readings, &o.Receiver.Readings
	if !o.IsMeasured() || a.Arrived.Count+b.Arrived.Count == 0 || a.Confirmed == 0 || b.Confirmed == 0 {
		return inUse, throughMembers, false
	}
	share := func(part, whole int) float64 { return min(1, float64(part)/float64(whole)) }
	percentLost := func(delivered float64) int { return int(math.Round(100 * (1 - min(1, delivered)))) }
	ways := share(a.Confirmed, a.Sent) * share(b.Confirmed, b.Sent)
	// The two directions together cross the way between each device and its member once there and back.
	inUse.LossPercent = percentLost(share(b.Arrived.Count, a.Sent) * share(a.Arrived.Count, b.Sent) / ways)
	throughMembers.LossPercent = percentLost(ways)
	if a.Echoes.Count > 0 && b.Echoes.Count > 0 {
		toMembers := a.Echoes.mean() + b.Echoes.mean()
		throughMembers.RoundTripMS = milliseconds(toMembers + o.Sender.ToMembers[o.Receiver.Member])
		if a.Arrived.Count > 0 && b.Arrived.Count > 0 {
			inUse.RoundTripMS = milliseconds(a.Arrived.mean() + b.Arrived.mean() - toMembers)
		}
	}
	return inUse, throughMembers, true
}

func (o *Observation) isLossy() bool {
	inUse, _, ok := o.qualities()
	return ok && inUse.LossPercent >= mostLoss
}

// milliseconds rounds to a tenth. It never returns 0, which stands for an unknown time.
func milliseconds(d time.Duration) float64 { return max(math.Round(d.Seconds()*1e4)/10, 0.1) }

// isBetter reports whether it is worth leaving a direct path for the way through the members.
func isBetter(throughMembers, direct admin.PathQuality) bool {
	gain := direct.RoundTripMS - throughMembers.RoundTripMS
	isFaster := throughMembers.RoundTripMS > 0 && gain >= max(throughMembers.RoundTripMS/2, float64(leastGain.Milliseconds()))
	losesLess := direct.LossPercent >= mostLoss && throughMembers.LossPercent <= direct.LossPercent/2
	return losesLess || (isFaster && throughMembers.LossPercent <= direct.LossPercent)
}

// quality judges loss and delay.
func (d *diagnosis) quality() bool {
	path := d.out.Path
	inUse, throughMembers, ok := d.seen.qualities()
	if !ok {
		reason := "a client or a server did not pass the samples on"
		if !d.seen.IsMeasured() && d.seen.Sender.Readings.Arrived.Count > 0 && d.seen.Receiver.Readings.Arrived.Count > 0 {
			reason = "the time of the check has run out; ask again"
		}
		d.note("quality", admin.CheckNotMade, "loss and delay were not measured: "+reason)
		d.caveat = "; loss and delay were not measured"
		return true
	}
	c := &cause{kind: admin.CauseLoss, hint: "check the internet access of both devices, such as their Wi-Fi"}
	var detail string
	if path.Relayed {
		path.ThroughServers, detail = &inUse, "through the servers: "+inUse.String()
	} else {
		path.Direct, path.ThroughServers = &inUse, &throughMembers
		detail = fmt.Sprintf("direct: %s; through the servers: %s", inUse, throughMembers)
		path.RelayIsBetter = isBetter(throughMembers, inUse)
	}
	if path.RelayIsBetter {
		const hint = "the way through the servers is better: add this to ZeroTier's local.conf on %s, the same with the address %s on %s, " +
			"and restart ZeroTier on both"
		c.hint = fmt.Sprintf(hint, d.Sender, d.Sender.Address, d.receiver)
		c.command = fmt.Sprintf(`{"virtual": {"%s": {"blacklist": ["0.0.0.0/0", "::/0"]}}}`, d.receiver.Address)
		d.out.Hint, d.out.Command = c.hint, c.command
	}
	if inUse.LossPercent < mostLoss {
		return d.pass("quality", "%s", detail)
	}
	c.finding = fmt.Sprintf("the path between %s and %s loses packets (%s)", d.Sender, d.receiver, detail)
	return d.fail("quality", c)
}

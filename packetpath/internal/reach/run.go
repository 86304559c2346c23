package reach

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// maxFrames limits the frames that one run judges, so that it ends within about a second.
const maxFrames = 200_000

// Failure is a test that does not hold, or that cannot be judged.
type Failure struct{ Test, Why string }

func (f Failure) Error() string { return fmt.Sprintf("test %q fails: %s", f.Test, f.Why) }

// Join returns one error for the first few failures, or nil.
func Join(all []Failure) error {
	const most = 5
	var errs []error
	for _, f := range all[:min(len(all), most)] {
		errs = append(errs, f)
	}
	if len(all) > most {
		errs = append(errs, fmt.Errorf("and %d more", len(all)-most))
	}
	return errors.Join(errs...)
}

// run judges the tests of one state of a network with rules.
type run struct {
	n         *admin.Network
	explainer *admin.Explainer
	known     *subjects
	frames    int // judged so far
}

// Run returns the tests of a network that fail. root is the address that its services have.
func Run(n *admin.Network, devices iter.Seq[*admin.Device], root vl1.Address) (failures []Failure) {
	if len(n.Tests) == 0 {
		return nil
	}
	if n.Policy != "" {
		return runAgainstPolicy(n, devices)
	}
	claims, unread := make([][]Claim, len(n.Tests)), make([]error, len(n.Tests))
	for i, test := range n.Tests {
		claims[i], unread[i] = Parse(test)
	}
	r := &run{n: n, explainer: n.Explainer(), known: findSubjects(n, slices.Concat(claims...), devices, root)}
	for i, test := range n.Tests {
		err := unread[i]
		for j := 0; err == nil && j < len(claims[i]); j++ {
			err = r.judge(&claims[i][j])
		}
		if err != nil {
			failures = append(failures, Failure{test, err.Error()})
		}
	}
	return failures
}

func (r *run) judge(c *Claim) error {
	senders, err := r.known.find(c.From)
	if err != nil {
		return err
	}
	receivers, err := r.known.find(c.To)
	if err != nil {
		return err
	}
	if len(senders.devices)+len(receivers.devices) == 2 && senders.devices[0].Address == receivers.devices[0].Address {
		switch { // a claim about no pair would always hold
		case senders.next != nil:
			senders.devices[0] = senders.next
		case receivers.next != nil:
			receivers.devices[0] = receivers.next
		default:
			return fmt.Errorf("%s and %s are the same device, and rules apply only between two", c.From, c.To)
		}
	}
	c.Frames = slices.Concat(c.Frames, framesIn(c.Ports, portRanges(r.n)))
	for _, from := range senders.devices {
		for _, to := range receivers.devices {
			r.frames += len(c.Frames)
			if r.frames > maxFrames {
				return fmt.Errorf("the tests need more than %d frames: test smaller groups, or fewer ports", maxFrames)
			}
			if from.Address == to.Address {
				continue
			}
			if err := r.contradiction(c, from, to); err != nil {
				return err
			}
		}
	}
	return nil
}

// contradiction returns why a claim is false for two devices, or nil.
func (r *run) contradiction(c *Claim, from, to *admin.Device) error {
	for _, d := range []*admin.Device{from, to} {
		switch {
		case d.Authorized || r.n.Public:
		case c.Reaches:
			return fmt.Errorf("%s is not authorized", label(d))
		default:
			return nil
		}
	}
	frames := c.Frames
	if c.Reaches && usesIPv4(from, to) { // a claim that nothing passes must hold without ARP too: a sender can do without it
		frames = append(slices.Clip(frames), "arp")
	}
	verdicts, err := r.explainer.Explain(from, to, frames)
	if err != nil {
		return err
	}
	for _, v := range verdicts {
		if v.Passes != c.Reaches || v.FirstDiffers {
			verb := map[bool]string{true: "passes", false: "is dropped"}[!c.Reaches]
			return fmt.Errorf("%s from %s to %s %s (%s)", v.Frame, label(from), label(to), verb, v.Why)
		}
		if !c.Reaches || strings.HasPrefix(v.Frame, "udp/") { // many datagrams get no answer
			continue
		}
		if answer, err := r.explainer.Answer(from, to, v.Frame); err != nil || !answer.Passes {
			return cmp.Or(err, fmt.Errorf("the answer to %s from %s to %s is dropped (%s)", v.Frame, label(from), label(to), answer.Why))
		}
	}
	return nil
}

// usesIPv4 is also true for devices whose addresses the controller does not know.
func usesIPv4(from, to *admin.Device) bool {
	onlyIPv6 := func(d *admin.Device) bool {
		return len(d.IPs) > 0 && !slices.ContainsFunc(d.IPs, func(p netip.Prefix) bool { return p.Addr().Is4() })
	}
	return !onlyIPv6(from) && !onlyIPv6(to)
}

func label(d *admin.Device) string { return cmp.Or(strings.TrimSpace(d.Name), d.Address.String()) }

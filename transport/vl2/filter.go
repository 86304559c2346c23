package vl2

import (
	"math"

	"github.com/rootd/rootd/transport/vl1"
)

// Filter applies rules as a ZeroTier client does. Unlike [Evaluate], it covers missing tags, frames without a receiver (To is 0), the
// targets of tee and redirect, and older versions.
type Filter struct {
	Inbound bool // the client is the receiver
	// Before114 selects the behaviour of versions before 1.14. They negate a match that does not apply to a frame, and never skip a drop.
	Before114 bool
	// OtherGuess inverts the result of matches that a [Frame] does not decide. Without it, random matches are true, and matches of an
	// integer in the frame are false.
	OtherGuess bool
}

// Apply returns what the client does with a frame. ActionRedirect means that the frame goes to another device instead.
func (c Filter) Apply(rules []Rule, f *Frame) Verdict {
	v, _ := c.ApplyWithCopy(rules, f)
	return v
}

// ApplyWithCopy is [Filter.Apply], and also returns the device that gets a whole copy of the frame if the client accepts it, or 0.
func (c Filter) ApplyWithCopy(rules []Rule, f *Frame) (v Verdict, copyTo vl1.Address) {
	matched, skipDrop, isTarget := true, false, false
	for i := range rules {
		r := &rules[i]
		if !r.IsAction() {
			if matched || r.Or {
				matches, assumed := c.match(r, f, isTarget)
				matched = matches || matched && r.Or
				skipDrop = skipDrop || assumed && !c.Before114
			}
			continue
		}
		forwards := r.Type == ActionTee || r.Type == ActionWatch || r.Type == ActionRedirect
		toSelf, toThird := forwards && c.Inbound && r.Address == f.To, forwards && r.Address != f.From && r.Address != f.To
		switch {
		case !matched:
			isTarget = isTarget || toSelf
		case r.Type == ActionDrop && skipDrop:
			skipDrop = false
		case r.Type == ActionAccept, r.Type == ActionPriority, toSelf && r.Address != f.From:
			return Verdict{ActionAccept, i}, copyTo
		case r.Type == ActionRedirect && toThird && r.Address == 0: // without a target, the frame keeps its receiver
			return Verdict{ActionAccept, i}, copyTo
		case r.Type == ActionDrop, r.Type == ActionBreak, r.Type == ActionRedirect && toThird:
			return Verdict{r.Type, i}, copyTo
		case toThird: // only the last tee or watch counts
			if copyTo = 0; r.Length == 0 || int(r.Length) >= f.Size {
				copyTo = r.Address
			}
		}
		matched = true
	}
	return Verdict{ActionBreak, -1}, copyTo
}

// match returns the result of a match with its negation, and whether the client only assumes it.
func (c Filter) match(r *Rule, f *Frame, isTarget bool) (matches, assumed bool) {
	if c.assumesTag(r, f, isTarget) {
		return !c.Before114 || !r.Not, true
	}
	matches, concerned := f.match(r, c.Inbound)
	if r.Type == MatchInteger && f.Content == nil || r.Type == MatchRandom && r.Value > 0 && r.Value < math.MaxUint32 {
		matches = matches != c.OtherGuess
	}
	if !c.Before114 {
		return concerned && matches != r.Not, false
	}
	if r.Type == MatchICMP && !r.HasCode {
		matches = true
	}
	return (concerned && matches) != r.Not, false
}

// assumesTag reports whether the client takes a match for true because it lacks the other device's tag. A sender leaves that decision to
// the receiver. The target of a tee or a redirect gets frames of devices that it does not know.
func (c Filter) assumesTag(r *Rule, f *Frame, isTarget bool) bool {
	_, senderHas := f.FromTags[r.ID]
	_, receiverHas := f.ToTags[r.ID]
	switch {
	case r.Type == MatchTagSender:
		return isTarget
	case r.Type == MatchTagReceiver:
		return isTarget || !c.Inbound && !receiverHas
	case r.Type < MatchTagsDiffer || r.Type > MatchTagsEqual:
		return false
	case c.Inbound:
		return isTarget && receiverHas && !senderHas
	}
	return senderHas && !receiverHas
}

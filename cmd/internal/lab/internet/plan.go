package internet

import (
	"math"
	"time"
)

// These types describe a site on any system, so that the world in virtual time can share them.

// Place is a point on a map whose unit is a millisecond of one-way delay.
type Place struct {
	X, Y float64
	Line float64 // the delay of the last mile
}

// Delay returns the one-way delay between two places.
func (p Place) Delay(to Place) time.Duration {
	ms := p.Line + math.Hypot(p.X-to.X, p.Y-to.Y) + to.Line
	return time.Duration(ms * float64(time.Millisecond))
}

// NAT is a kind of router.
type NAT int

const (
	Ordinary  NAT = iota // keeps the port of the sender
	Strict               // takes a random port for each destination
	Counting             // takes the next port for each destination
	Double               // an ordinary one behind a strict one
	Forgetful            // a strict one that forgets a UDP connection after 30 s
)

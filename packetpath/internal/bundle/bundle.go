// Package bundle collects short messages for the same member that can wait, such as the subscriptions of many devices. A datagram for each
// would cost far more than its content. The link packs only the messages of one batch.
//
// A bundle is a row of messages: kind 1 | length 1 | body.
package bundle

import "iter"

const (
	// MaxBody is the length of the longest message in a bundle.
	MaxBody = 255
	// maxLen lets a bundle pass the narrowest path in one datagram.
	maxLen  = 1_000
	headLen = 2

	openAtOnce = 12 // bundles, for as many members
)

// Packer collects bundles. The zero value is ready, and no method allocates. One goroutine owns it.
type Packer struct {
	open [openAtOnce]open
	used int
}

type open struct {
	member uint16
	n      int
	bytes  [maxLen]byte
}

// Sender sends a bundle. It must not retain the bytes.
type Sender interface {
	SendBundle(member uint16, bundle []byte)
}

// Add adds a message of at most [MaxBody] bytes. It sends bundles if it needs their room.
func (p *Packer) Add(to Sender, member uint16, kind byte, body []byte) {
	b := p.bundleFor(to, member)
	if b.n+headLen+len(body) > maxLen {
		to.SendBundle(member, b.bytes[:b.n])
		b.n = 0
	}
	b.bytes[b.n], b.bytes[b.n+1] = kind, byte(len(body))
	b.n += headLen + copy(b.bytes[b.n+headLen:], body)
}

func (p *Packer) bundleFor(to Sender, member uint16) *open {
	for i := range p.used {
		if p.open[i].member == member {
			return &p.open[i]
		}
	}
	if p.used == openAtOnce {
		p.Flush(to)
	}
	b := &p.open[p.used]
	b.member, b.n = member, 0
	p.used++
	return b
}

// Flush sends all bundles.
func (p *Packer) Flush(to Sender) {
	for i := range p.used {
		b := &p.open[i]
		to.SendBundle(b.member, b.bytes[:b.n])
	}
	p.used = 0
}

// Messages yields the kinds and the bodies of a bundle. It ends at a message that is cut off.
func Messages(bundle []byte) iter.Seq2[byte, []byte] {
	return func(yield func(byte, []byte) bool) {
		for rest := bundle; len(rest) >= headLen; {
			end := headLen + int(rest[1])
			if end > len(rest) || !yield(rest[0], rest[headLen:end]) {
				return
			}
			rest = rest[end:]
		}
	}
}

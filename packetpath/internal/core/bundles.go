package core

import (
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/packetpath/internal/bundle"
)

const (
	// BundleLevel is the first feature level whose members read bundles.
	BundleLevel = 7
	// sentSingly is the number of messages of a batch after which the others are bundled. A bundle has no room for the error of a single
	// message, and its loss concerns many devices.
	sentSingly = 8
)

// BundlingSender is a [LinkSender] that packs the messages of a large batch into few datagrams.
type BundlingSender struct {
	LinkSender
	View     *fsm.View
	messages int // since the last flush
	packer   bundle.Packer
}

// Notify implements [LinkSender].
func (s *BundlingSender) Notify(member uint16, kind byte, body []byte) error {
	s.messages++
	if s.messages <= sentSingly || len(body) > bundle.MaxBody || s.View.State().Feature() < BundleLevel {
		return s.LinkSender.Notify(member, kind, body)
	}
	s.packer.Add(s, member, kind, body)
	return nil
}

// SendBundle implements [bundle.Sender].
func (s *BundlingSender) SendBundle(member uint16, b []byte) {
	_ = s.LinkSender.Notify(member, KindBundle, b) // the link counts the failure, and any message may get lost
}

// Flush implements [LinkSender].
func (s *BundlingSender) Flush() {
	s.packer.Flush(s)
	s.messages = 0
	s.LinkSender.Flush()
}

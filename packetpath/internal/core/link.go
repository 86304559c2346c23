package core

import (
	"encoding/binary"
	"math"

	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/packetpath/internal/stats"
	"github.com/rootd/rootd/transport/vl1"
)

// LinkSender sends packets and short messages to other members. One goroutine owns it. They may be buffered until Flush, and may get lost.
type LinkSender interface {
	// Send sends a datagram for a peer of that member. It does not retain the datagram.
	Send(member uint16, peer uint64, datagram []byte) error
	// Notify sends a message of one of the kinds below.
	Notify(member uint16, kind byte, body []byte) error
	Flush()
}

// lingeringSender is a [LinkSender] that can keep a message for some milliseconds, to send it together with a packet.
type lingeringSender interface {
	NotifySoon(member uint16, kind byte, body []byte) error
}

// Messages between members. Addresses have 5 bytes, and endpoints have 7 or 19, encoded as in VL1. A family is one byte, 4 or 6.
//
//	introduce  flags 1 (1: introduce back, 2, from feature level 7: about has roamed) | to 5 | about 5 | endpoint of about
//	like       peer 5 | groups, each network 8, MAC 6, ADI 4
//	gather     asker 5 | packet ID of its request 8 | group 18 | limit 2
//	gathered   asker 5 | packet ID 8 | group 18 | total 4 | members, 5 each
//	claim      peer 5 | family: this member hears your peer; release it if you do not
//	release    peer 5 | family: the answer to claim and kept
//	probe      peer 5 | family: probe this peer once; it will contact you (package handoff)
//	ready      peer 5 | family: the answer to probe
//	arrived    peer 5 | family: the peer that you sent is here
//	kept       peer 5 | family: your peer keeps a path to this member; release it if it keeps none to you
//	standby    peer 5 | family: you are the standby of my peer; the answer is ready if the NAT is not open
//	long pause peer 5 | family: like standby, but the peer is in low-bandwidth mode; from feature level 8 on
//	follow     peer 5 | family: this member has this family of the peer; check whether the other one should follow
//	main       peer 5 | endpoint where the member that sent the peer used to reach it | ms since its regular HELLO 4, from feature level 6 on
//	standby ready, standby ended
//	           peer 5 | family: this member reaches your peer as its standby, or no longer does; from feature level 7 on
//	bundle     several of these messages, see package bundle; from feature level 7 on
//	again      peer 5 | family: like standby, but the peer has roamed; the answer is always ready
//	partners   peer 5 | partners, 5 each
//	wanted     peer 5 | family: your peer has come here by itself; the answers are partners and direct
//	turned     peer 5 | family: like wanted, but it has sent no HELLO, so it has not restarted; from feature level 8 on
//	direct     peer 5 | its endpoints before it came through the TCP relay of another root
//	upstream   see packetpath.Upstream.FromMember
//	knock      peer 5 | family: this member has lost the peer; reset it on your path, or on that of its standby; below feature level 7
//	check      peer 5 | family: the peer uses its other family, which is here; test this one
//	retest     peer 5 | family: your peer may have a dead path; below feature level 7
//	signs      see [recovery.Outbox]: these take the place of knock and retest
//	receipt    the answer
//	predict    see [nat.Message]
//	doubted    addresses of another root that miss the probes of this member (package otherroots)
//	reached    the answer: those of them that this member reaches
//	hello      peer 5 | ms since its regular HELLO 4, for a member that may serve it next; from feature level 8 on
//	call       peer 5 | identity of a device of the upstream | a HELLO of that device, or nothing; from feature level 8 on
//	sample     peer 5 | family | round trip in ms 2: the result of a probe; from feature level 6 on
const (
	KindIntroduce  byte = 1
	KindLike       byte = 2
	KindGather     byte = 3
	KindGathered   byte = 4
	KindClaim      byte = 5
	KindRelease    byte = 6
	KindArrived    byte = 7
	KindMain       byte = 8
	KindProbe      byte = 9
	KindProbeReady byte = 10
	KindKept       byte = 11
	KindFollow     byte = 12
	KindStandby    byte = 13

	KindStandbyAgain   byte = 14
	KindPartners       byte = 15
	KindUpstream       byte = 16
	KindKnock          byte = 17
	KindCheck          byte = 18
	KindRetest         byte = 19
	KindPredict        byte = 20
	KindRootDoubted    byte = 21
	KindRootReached    byte = 22
	KindSigns          byte = 23
	KindSignsReceipt   byte = 24
	KindStandbyReady   byte = 25
	KindStandbyEnded   byte = 26
	KindBundle         byte = 27
	KindPartnersWanted byte = 28
	KindDirectPaths    byte = 29
	KindSample         byte = 30

	// Feature level 7 also sends 31, which asks a standby to end. It may go on.

	KindStandbyLongPause byte = 32
	KindTurned           byte = 33
	KindHelloAge         byte = 34
	KindCall             byte = 35
)

// BundleLevel is the first feature level whose members read [KindBundle].
const BundleLevel = 7

// LatestKindsLevel is the first feature level whose members read [KindStandbyLongPause], [KindTurned], [KindHelloAge] and [KindCall].
const LatestKindsLevel = 8

// introduceLen is the length of a [KindIntroduce] with an IPv6 endpoint.
const introduceLen = 1 + 2*vl1.AddressLen + vl1.MaxEndpointLen

// Flags of [KindIntroduce].
const (
	IntroduceBack   = 1
	IntroduceRoamed = 2 // only members of feature level 7 and below set it
)

// Notify sends a message to another member. It may get lost.
func (w *Worker) Notify(member table.MemberID, kind byte, body []byte) {
	if w.Link == nil || w.Link.Notify(uint16(member), kind, body) != nil {
		w.Inc(stats.LinkFailed)
	}
}

// NotifySoon is [Worker.Notify] for a frequent message that can wait for some milliseconds.
func (w *Worker) NotifySoon(member table.MemberID, kind byte, body []byte) {
	if w.lingering == nil {
		w.Notify(member, kind, body)
	} else if w.lingering.NotifySoon(uint16(member), kind, body) != nil {
		w.Inc(stats.LinkFailed)
	}
}

// NotifyAbout sends a message that only names a family of a peer.
func (w *Worker) NotifyAbout(member table.MemberID, kind byte, f session.PeerFamily) {
	w.Notify(member, kind, f.AppendTo(w.Message[:0]))
}

// SendPartners sends the partners of a peer, oldest first, to a member that serves it next.
func (w *Worker) SendPartners(to table.MemberID, s *session.Session) {
	b := s.ID.Address.Append(w.longMessage[:0])
	for partner := range s.EachPartner {
		b = partner.Append(b)
	}
	if len(b) > vl1.AddressLen {
		w.Notify(to, KindPartners, b)
	}
}

// SendHelloAge tells a member that may serve a peer next when the peer has sent its regular HELLO. That member would take the next one for
// a restart, and reset the partners of the peer.
func (w *Worker) SendHelloAge(to table.MemberID, s *session.Session) {
	age := max(0, w.Now-s.Recovery.HelloMs())
	if age < math.MaxUint32 && w.View.State().Feature() >= LatestKindsLevel {
		w.Notify(to, KindHelloAge, binary.BigEndian.AppendUint32(s.ID.Address.Append(w.Message[:0]), uint32(age)))
	}
}

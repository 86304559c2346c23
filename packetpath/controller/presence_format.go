package controller

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"net/netip"
	"time"

	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/vl1"
)

// seenFormat is a version of the call that returns the devices which send requests to a member. The question is "NETWORK FIRST LAST": a
// network (0: all) and a range of addresses. The answer has for each device:
//
//	5   address
//	8   time of the last request, in ms of steady time
//	8   version
//	2   round trip in ms
//	16  public IP address; zeros: unknown. The brief format ends before this field.
//	32  system, filled up with zeros
//	1   1: the device does not get its configuration. Only the flagged format has this field.
//
// An answer about one network in the flagged format has the first devices of the range, ascending by address.
type seenFormat struct {
	call cluster.Call[string, []byte]
	size int // for each device
}

const briefSeenSize = vl1.AddressLen + 18

var (
	briefSeen    = seenFormat{"devices/1", briefSeenSize}
	detailedSeen = seenFormat{"devices/2", briefSeenSize + 16 + maxSystem} // from feature level 6 on
	flaggedSeen  = seenFormat{"devices/3", detailedSeen.size + 1}
)

// flaggedSeenLevel is the first feature level at which all members answer in that format.
const flaggedSeenLevel = netadmin.RangeLevel

func seenFormatAt(level uint16) seenFormat {
	switch {
	case level >= flaggedSeenLevel:
		return flaggedSeen
	case level >= network.InventoryLevel:
		return detailedSeen
	}
	return briefSeen
}

// most returns how many devices fit into an answer of 1 MiB.
func (f seenFormat) most() int { return 1 << 20 / f.size }

// usual returns about how many devices a caller should ask at once. It leaves room for addresses that are not spread evenly.
func (f seenFormat) usual() int { return f.most() * 7 / 10 }

func (f seenFormat) append(b []byte, a vl1.Address, s netadmin.Observation) []byte {
	b = binary.BigEndian.AppendUint64(a.Append(b), uint64(s.Asked))
	b = binary.BigEndian.AppendUint64(b, s.Version)
	b = binary.BigEndian.AppendUint16(b, uint16(min(s.RoundTrip.Milliseconds(), math.MaxUint16)))
	if f == briefSeen {
		return b
	}
	from, system := s.From.As16(), [maxSystem]byte{}
	copy(system[:], s.System)
	b = append(append(b, from[:]...), system[:]...)
	switch {
	case f == detailedSeen:
		return b
	case s.Unconfigured:
		return append(b, 1)
	}
	return append(b, 0)
}

func (f seenFormat) decode(answer []byte) iter.Seq2[vl1.Address, netadmin.Observation] {
	return func(yield func(vl1.Address, netadmin.Observation) bool) {
		system := "" // most devices share it with the one before
		for b := answer; len(b) >= f.size; b = b[f.size:] {
			s := netadmin.Observation{Asked: int64(binary.BigEndian.Uint64(b[5:])), Version: binary.BigEndian.Uint64(b[13:])}
			s.RoundTrip = time.Duration(binary.BigEndian.Uint16(b[21:])) * time.Millisecond
			if details := b[briefSeenSize:f.size]; len(details) > 0 {
				if from := netip.AddrFrom16([16]byte(details)); !from.IsUnspecified() {
					s.From = from.Unmap()
				}
				if name := bytes.TrimRight(details[16:16+maxSystem], "\x00"); string(name) != system {
					system = string(name)
				}
				s.System = system
				s.Unconfigured = f == flaggedSeen && details[16+maxSystem] == 1
			}
			if !yield(vl1.AddressFrom(b), s) {
				return
			}
		}
	}
}

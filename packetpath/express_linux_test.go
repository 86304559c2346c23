//go:build amd64 || arm64

package packetpath

import (
	"bytes"
	"encoding/binary"
	"flag"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/packetpath/internal/core"
	"github.com/rootd/rootd/packetpath/internal/logtest"
)

var expressPackets = flag.Int("express.packets", 10_000, "random packets for TestExpressSendsTheSame")

// openLane loads the program, or skips the test where that is not allowed.
func openLane(t *testing.T, conversations int) *express.Lane {
	t.Helper()
	l, err := express.Open(express.Options{Logger: slog.New(slog.DiscardHandler), Conversations: conversations})
	if err != nil {
		if os.Getenv("ROOTD_TEST_NAMESPACES") != "" && os.Geteuid() == 0 && !strings.Contains(err.Error(), "CAP_BPF") {
			t.Fatal(err)
		}
		t.Skip("the kernel takes no XDP program here: ", err)
	}
	return l
}

// frame returns the Ethernet frame of a datagram.
func frame(dst, src [6]byte, from, to netip.AddrPort, payload []byte) []byte {
	b := append(append(make([]byte, 0, 62+len(payload)), dst[:]...), src[:]...)
	size := uint16(8 + len(payload))
	if from.Addr().Is4() {
		b = append(b, 8, 0, 0x45, 0)
		b = binary.BigEndian.AppendUint16(b, 20+size)
		b = append(b, 0x12, 0x34, 0x40, 0, 57, 17, 0, 0)
		b = append(append(b, from.Addr().AsSlice()...), to.Addr().AsSlice()...)
		binary.BigEndian.PutUint16(b[24:], ^sum(b[14:34], 0))
	} else {
		b = append(b, 0x86, 0xdd, 0x60, 1, 2, 3)
		b = binary.BigEndian.AppendUint16(b, size)
		b = append(append(append(b, 17, 57), from.Addr().AsSlice()...), to.Addr().AsSlice()...)
	}
	start := len(b)
	b = binary.BigEndian.AppendUint16(b, from.Port())
	b = binary.BigEndian.AppendUint16(b, to.Port())
	b = append(binary.BigEndian.AppendUint16(b, size), 0, 0)
	b = append(b, payload...)
	binary.BigEndian.PutUint16(b[start+6:], udpSum(from.Addr(), to.Addr(), b[start:]))
	return b
}

// udpSum returns the checksum of a UDP packet whose own checksum is 0.
func udpSum(from, to netip.Addr, b []byte) uint16 {
	c := ^sum(b, uint32(sum(from.AsSlice(), 0))+uint32(sum(to.AsSlice(), 0))+17+uint32(len(b)))
	if c == 0 {
		return 0xffff
	}
	return c
}

func sum(b []byte, start uint32) uint16 {
	s := uint64(start)
	for ; len(b) >= 2; b = b[2:] {
		s += uint64(binary.BigEndian.Uint16(b))
	}
	if len(b) == 1 {
		s += uint64(b[0]) << 8
	}
	for s > 0xffff {
		s = s>>16 + s&0xffff
	}
	return uint16(s)
}

// TestExpressSendsTheSame sends random packets through the sockets and through the program. What the program forwards must be what the
// sockets send, byte for byte.
func TestExpressSendsTheSame(t *testing.T) {
	const peers = 64
	lane := openLane(t, 16*peers*peers)
	b := newExpressBench(t, lane.Table, peers, func(l *Limits) { l.RelayFrom, l.RelayTo = 0, 0 })
	w, random := b.w, rand.New(rand.NewPCG(1, 2))
	for i := range peers {
		b.relay(t, i, (i+1)%peers)
		b.relay(t, i, (i+2)%peers)
	}
	content := make([]byte, 1500)
	relayed, fast := 0, 0
	for n := range *expressPackets {
		for i := 0; i < len(content)-8; i += 8 {
			binary.LittleEndian.PutUint64(content[i:], random.Uint64())
		}
		i := random.IntN(peers)
		k := (i + 1 + random.IntN(2)) % peers // in the other family, or in the same
		from, to := b.at[i], b.peers[k]
		p := content[:28+random.IntN(1500-48-28+1)]
		if random.IntN(20) == 0 {
			p = p[:random.IntN(60)]
		}
		if len(p) > headHops {
			copy(p[8:], to.ID.Address.Append(nil))
			copy(p[13:], b.peers[i].ID.Address.Append(nil))
			if random.IntN(3) == 0 {
				p[13] = 0xff // a fragment
			}
			if random.IntN(2) == 0 {
				p[18] &^= 7
			}
		}
		if n%100 == 0 {
			w.begin()
			w.Lane.Beat(w.Now)
		}
		in := frame(b.mac[0], b.mac[1], from.Addr, w.root.here(from), p)
		bare := from.Addr.Addr().Is4() && n%2 == 0 // no checksum, as from many clients
		if bare {
			in[40], in[41] = 0, 0
		}
		out, elsewhere, err := lane.Try(in)
		if err != nil {
			t.Fatal(err)
		}
		own := bytes.Clone(p)
		socket := w.Listeners[b.at[k].Port].Conns[0].(*logtest.Socket)
		socket.Last = socket.Last[:0]
		w.datagram(own, from)
		w.Flush()
		if len(socket.Last) == 0 && out != nil {
			t.Fatalf("packet %d: the program forwards what the sockets do not: %x", n, p)
		}
		if len(socket.Last) > 0 {
			relayed++
		}
		if out != nil {
			fast++
			if far := b.hops[to.ID.Address] != 1; elsewhere != far {
				t.Errorf("it leaves by another interface: %v, want %v", elsewhere, far)
			}
			want := frame(b.mac[1], b.mac[0], w.root.here(b.at[k]), socket.Last[0].Addr, socket.Last[0].Buf[:socket.Last[0].N])
			if bare && b.at[k].Addr.Addr().Is4() {
				want[40], want[41] = 0, 0
			}
			checkFrame(t, out, want)
		}
		w.Flush()
		if t.Failed() {
			t.Fatalf("packet %d: %x", n, p)
		}
	}
	t.Logf("%d packets: the sockets relay %d, the program %d of these", *expressPackets, relayed, fast)
	if fast < relayed*9/10 {
		t.Errorf("the program forwards only %d of %d packets", fast, relayed)
	}
}

// checkFrame compares frames. In IPv4 the ID, the TTL and what depends on them may differ.
func checkFrame(t *testing.T, got, want []byte) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%d bytes, want %d", len(got), len(want))
		return
	}
	if want[12] == 8 {
		if sum(got[14:34], 0) != 0xffff || got[22] != 64 || got[20] != 0 {
			t.Errorf("IPv4 header %x", got[14:34])
		}
		copy(want[18:26], got[18:26])
	} else {
		want[15], want[16], want[17], want[21] = 0, 0, 0, 64
	}
	if !bytes.Equal(got, want) {
		t.Errorf("got  %x\nwant %x", got[:min(80, len(got))], want[:min(80, len(want))])
	}
}

// TestExpressLearnsTheMTU: a router reports that an IPv6 packet was too large. The sockets must send the next one.
func TestExpressLearnsTheMTU(t *testing.T) {
	lane := openLane(t, 64)
	b := newExpressBench(t, lane.Table, 4, nil)
	b.relay(t, 1, 3)
	sent := frame(b.mac[1], b.mac[0], b.w.root.here(b.at[3]), b.at[3].Addr, b.packet(1, 3))[14:]
	report := frame(b.mac[0], b.mac[1], b.at[3].Addr, b.w.root.here(b.at[3]), append(make([]byte, 0, 400), sent...))
	report[20] = unix.IPPROTO_ICMPV6
	report[54], report[55] = 2, 0 // the header of an ICMP message is as long as that of UDP
	if _, _, err := lane.Try(report); err != nil {
		t.Fatal(err)
	}
	if b.holds(1, 3) {
		t.Error("the program still forwards")
	}
}

// TestExpressPasses: the program passes these frames of a conversation to the kernel.
func TestExpressPasses(t *testing.T) {
	lane := openLane(t, 64)
	set := func(i int, v byte) func(*expressBench, []byte) []byte {
		return func(_ *expressBench, f []byte) []byte { f[i] = v; return f }
	}
	for name, change := range map[string]func(*expressBench, []byte) []byte{
		"a VLAN tag": func(_ *expressBench, f []byte) []byte { return slices.Insert(f, 12, 0x81, 0, 0, 7) },
		"IP options": func(_ *expressBench, f []byte) []byte {
			f[14], f[17] = 0x46, f[17]+4
			return slices.Insert(f, 34, 1, 1, 1, 0)
		},
		"an IP fragment":      set(20, 0x20),
		"TCP":                 set(23, unix.IPPROTO_TCP),
		"for another machine": set(5, 9),
		"to another port":     set(37, 1),
		"from another peer":   set(42+14, 9),
		"too many hops":       set(42+headHops, core.MaxHops),
		"too large for IPv6": func(b *expressBench, _ []byte) []byte {
			return frame(b.mac[0], b.mac[1], b.at[0].Addr, b.w.root.here(b.at[0]), append(b.packet(0, 1), make([]byte, 1500)...)[:1500-48+1])
		},
		"revoked":           func(b *expressBench, f []byte) []byte { b.w.Revoke(b.peers[1].ID.Address); return f },
		"the lease is over": func(b *expressBench, f []byte) []byte { lane.Beat(b.w.Now + express.Lease); return f },
		"the grant is spent": func(b *expressBench, f []byte) []byte {
			b.slot(0, 1).Grant(2*int64(len(b.packet(0, 1))) - 1)
			lane.Try(f)
			return f
		},
	} {
		t.Run(name, func(t *testing.T) {
			lane.RevokeAll()
			b := newExpressBench(t, lane.Table, 2, nil)
			b.relay(t, 0, 1)
			f := frame(b.mac[0], b.mac[1], b.at[0].Addr, b.w.root.here(b.at[0]), b.packet(0, 1))
			if out, _, err := lane.Try(f); out == nil {
				t.Fatalf("the program does not forward a normal frame: %v", err)
			}
			if out, _, err := lane.Try(change(b, f)); out != nil || err != nil {
				t.Errorf("the program forwards %x, error %v", out, err)
			}
		})
	}
}

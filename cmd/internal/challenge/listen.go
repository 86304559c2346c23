package challenge

import (
	"context"
	"errors"
	"hash/maphash"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/errgroup"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/wait"
)

const (
	dnsPort = 53
	// The limit of an IPv4 /24 or an IPv6 /48. An authority needs about five queries for each name.
	queryRate, queryBurst = 100, 1000
	// maxWaiting is the number of queries to one socket that wait for the log.
	maxWaiting = 4096
	// Connections are counted in slots, by the prefix of their sender. That also limits their total.
	connectionSlots, maxSlotConnections = 64, 8
	connectionFor                       = 10 * time.Second
	// addressesEvery is how often a member looks for new addresses of its machine.
	addressesEvery = 5 * time.Second
)

// DefaultAddresses returns where a member with some endpoints listens. It does not take the wildcard address, because many machines have
// a local resolver at port 53 of a loopback address.
func DefaultAddresses(endpoints []netip.AddrPort, machine datadir.Interfaces) (all []netip.AddrPort) {
	for _, e := range endpoints {
		if slices.Contains(machine.All, e.Addr()) {
			all = append(all, netip.AddrPortFrom(e.Addr(), dnsPort))
			continue
		}
		for _, ip := range machine.Lasting { // a router forwards to one of these
			if ip.Is4() == e.Addr().Is4() && !ip.IsLoopback() && !ip.IsLinkLocalUnicast() {
				all = append(all, netip.AddrPortFrom(ip, dnsPort))
			}
		}
	}
	slices.SortFunc(all, netip.AddrPort.Compare)
	return slices.Compact(all)
}

// listeners are the open sockets. They belong to the goroutine of [Service.Run].
type listeners struct {
	service  *Service
	running  *sync.WaitGroup
	open     map[netip.AddrPort]context.CancelFunc
	complete time.Time // when all sockets were last found open
}

// follow opens and closes sockets. It tries again at each call while one is missing, as during an upgrade, when the previous process may
// still have it.
func (l *listeners) follow(ctx context.Context, isNeeded bool) {
	if isNeeded && time.Since(l.complete) < addressesEvery {
		return
	}
	var wanted []netip.AddrPort
	var failed error
	if isNeeded {
		wanted, failed = l.service.o.Addresses()
		if len(wanted) == 0 && failed == nil {
			failed = errors.New("this server has no address for it")
		}
	}
	for addr, stop := range l.open {
		if !slices.Contains(wanted, addr) {
			stop()
			delete(l.open, addr)
		}
	}
	for _, addr := range wanted {
		if l.open[addr] == nil {
			failed = errors.Join(failed, l.listen(ctx, addr))
		}
	}
	l.complete = time.Time{}
	if failed != nil {
		l.service.listenFailure.Store(new("cannot open the public DNS port for certificates: " + strings.ReplaceAll(failed.Error(), "\n", "; ")))
		return
	}
	l.service.listenFailure.Store(nil)
	if isNeeded {
		l.complete = time.Now()
	}
}

func (l *listeners) listen(ctx context.Context, addr netip.AddrPort) error {
	datagrams, err := udp.Listen(addr, udp.Options{})
	if err != nil {
		return err
	}
	family := "tcp6"
	if addr.Addr().Is4() {
		family = "tcp4"
	}
	streams, err := net.ListenTCP(family, net.TCPAddrFromAddrPort(addr))
	if err != nil {
		_ = datagrams.Close()
		return err
	}
	if l.open == nil {
		l.open = map[netip.AddrPort]context.CancelFunc{}
	}
	ctx, l.open[addr] = context.WithCancel(ctx)
	l.running.Go(func() { l.service.serveDatagrams(ctx, datagrams) })
	l.running.Go(func() { l.service.serveStreams(ctx, streams) })
	l.running.Go(func() {
		<-ctx.Done()
		_, _ = datagrams.Close(), streams.Close()
	})
	return nil
}

// serveDatagrams answers queries until the socket is closed.
func (s *Service) serveDatagrams(ctx context.Context, c udp.Conn) {
	var waiting errgroup.Group
	waiting.SetLimit(maxWaiting)
	defer waiting.Wait() //nolint:errcheck // always nil
	var sending sync.Mutex
	sender := c.NewSender(1)
	send := func(to udp.Message, q, r *dns.Msg) {
		if b := packDatagram(q, r, to.N); b != nil {
			sending.Lock()
			defer sending.Unlock()
			_, _ = sender.Write([]udp.Message{{Buf: b, N: len(b), Addr: to.Addr, Local: to.Local}}) // the resolver asks again
		}
	}
	batch := []udp.Message{{Buf: make([]byte, maxPacket)}}
	for {
		n, err := c.Read(batch)
		if errors.Is(err, net.ErrClosed) || (err != nil && !wait.For(ctx, time.Second)) {
			return
		}
		if n == 0 {
			continue
		}
		from := batch[0]
		isAllowed := s.datagrams.Take(from.Addr.Addr(), wait.Millis(), 1)
		// Forged queries can use up the limit of a real resolver. So some still get a reply, which sends that resolver to TCP.
		if !isAllowed && s.Queries.Limited.Add(1)%2 == 0 {
			continue
		}
		switch q := parseQuery(from.Buf[:from.N]); {
		case q == nil:
			s.Queries.Refused.Add(1)
		case !isAllowed:
			send(from, q, truncatedReply(q))
		case !s.needsSync(q):
			send(from, q, s.answer(ctx, q))
		case !waiting.TryGo(func() error { send(from, q, s.answer(ctx, q)); return nil }):
			s.Queries.Limited.Add(1)
			send(from, q, truncatedReply(q))
		}
	}
}

// serveStreams answers queries over TCP until the listener is closed.
func (s *Service) serveStreams(ctx context.Context, l net.Listener) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var open [connectionSlots]atomic.Int32
	seed := maphash.MakeSeed()
	l = &limitedListener{Listener: l, limit: maxSlotConnections, refused: &s.Queries.Limited, count: func(from netip.Addr) *atomic.Int32 {
		prefix, _ := from.Prefix(min(from.BitLen()*3/4, 48)) // it fails only for an invalid address
		return &open[maphash.Comparable(seed, prefix)%connectionSlots]
	}}
	for {
		c, err := l.Accept()
		if err == nil {
			wg.Go(func() { s.serveStream(ctx, c) })
		} else if errors.Is(err, net.ErrClosed) || !wait.For(ctx, 100*time.Millisecond) {
			return
		}
	}
}

func (s *Service) serveStream(ctx context.Context, c net.Conn) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_ = c.SetDeadline(time.Now().Add(connectionFor))
	conn, from := &dns.Conn{Conn: c}, senderOf(c)
	for {
		b, err := conn.ReadMsgHeader(nil)
		if err != nil {
			return
		}
		if !s.streams.Take(from, wait.Millis(), 1) {
			s.Queries.Limited.Add(1)
			return
		}
		q := parseQuery(b)
		if q == nil {
			s.Queries.Refused.Add(1)
			return
		}
		if conn.WriteMsg(s.answer(ctx, q)) != nil {
			return
		}
	}
}

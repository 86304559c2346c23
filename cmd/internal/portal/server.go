package portal

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/netutil"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/portal/acme"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

const (
	// The limits of an IPv4 /24 or an IPv6 /48. A wrong secret costs so much that one is left for each second.
	requestRate, requestBurst = 50, 1000
	guessCost                 = requestRate

	maxConns  = 4096 // several times what one address may have
	maxHeader = 16 << 10
	maxForm   = 8 << 10

	contentPolicy = "default-src 'none'; style-src 'self'; base-uri 'none'; frame-ancestors 'none'"
)

// Run serves the connections of [Portal.ServeConn], and those of a reverse proxy, until ctx ends. proxy may be nil.
func (p *Portal) Run(ctx context.Context, operators Operators, proxy net.Listener) error {
	p.operators = operators
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { p.certificate.Run(ctx) })
	wg.Go(func() { p.runChecks(ctx) })
	wg.Go(func() { p.arrivals.Run(ctx) })
	wg.Go(func() { p.Admission.Run(ctx, p.o.Cluster.IsLeader) })
	wg.Go(func() { p.Admission.WatchMoves(ctx, p.o.Cluster.IsLeader, p.o.Networks.Devices) })
	secure := &tls.Config{GetCertificate: p.certificateFor, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1", acme.ChallengeProtocol}}
	listeners := []net.Listener{tls.NewListener(p.direct, secure)}
	if proxy != nil {
		listeners = append(listeners, netutil.LimitListener(proxy, maxConns))
	}
	return admin.Serve(ctx, "the portal", &http.Server{
		Handler: http.HandlerFunc(p.serve), BaseContext: func(net.Listener) context.Context { return ctx }, MaxHeaderBytes: maxHeader,
		ReadTimeout: 10 * time.Second, WriteTimeout: time.Minute, IdleTimeout: 20 * time.Second,
		ErrorLog: slog.NewLogLogger(p.o.Logger.Handler(), slog.LevelDebug),
	}, listeners...)
}

// ServeConn serves a connection that begins with a handshake of TLS, and returns when it has ended. It returns false at once if there are
// no pages.
func (p *Portal) ServeConn(c net.Conn) bool {
	if !p.isOn() {
		return false
	}
	select {
	case p.direct.room <- struct{}{}:
		defer func() { <-p.direct.room }()
		return p.direct.hand(c)
	default:
		from, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // a TCP connection always has one
		p.limitHits.Note(packetpath.LimitPageConnections, packetpath.LimitSource{IP: from.Addr()}, wait.Millis())
		return false
	}
}

// LimitHits returns the limits of the pages that have refused something in the last minute.
func (p *Portal) LimitHits() []packetpath.LimitHit { return p.limitHits.Recent(wait.Millis()) }

func (p *Portal) newRoutes() *http.ServeMux {
	pages := http.NewServeMux()
	pages.HandleFunc("GET /pages.css", serveStyle)
	pages.HandleFunc("GET "+checkPath, p.serveCheck)
	pages.HandleFunc("GET /i/page.js", serveScript)
	pages.HandleFunc("GET "+planetPath+"/{token}/planet", p.servePlanet)
	pages.HandleFunc("GET /i/{code}/progress", p.showProgress)
	pages.HandleFunc("GET /i/{code}", p.showInvitation)
	pages.HandleFunc("POST /i/{code}", p.redeemByForm)
	pages.HandleFunc("GET /i/{code}/{form}", p.sendScript)
	pages.HandleFunc("POST /i/{code}/check", p.checkForScript)
	pages.HandleFunc("POST /i/{code}/redeem", p.redeemForScript)
	pages.HandleFunc("POST /i/{code}/moving", p.reportMove(admin.MoveRuns))
	pages.HandleFunc("POST /i/{code}/back", p.reportMove(admin.MoveFailed))
	pages.HandleFunc("POST /i/{code}/moved", p.reportMove(""))
	pages.HandleFunc("GET /signin", p.ifSignIn(p.showPhoneSignIn))
	pages.HandleFunc("POST /signin", p.ifSignIn(p.beginSignIn))
	pages.HandleFunc("GET /signin/progress", p.ifSignIn(p.showSignInProgress))
	pages.HandleFunc("POST /signin/phone", p.ifSignIn(p.admitPhone))
	pages.HandleFunc("GET "+admission.CallbackPath, p.ifSignIn(p.finishSignIn))
	pages.HandleFunc("GET "+admission.TrialPath+"{trial}", p.ifSignIn(p.beginTrial))
	pages.HandleFunc("GET /signin/{token}", p.ifSignIn(p.showDevice))
	pages.HandleFunc("POST /signin/{token}", p.ifSignIn(p.beginSignIn))

	all, forms := http.NewServeMux(), http.NewCrossOriginProtection().Handler(http.MaxBytesHandler(pages, maxForm))
	for _, path := range []string{"/pages.css", "/i/", "/signin", "/signin/"} {
		all.Handle(path, forms)
	}
	all.HandleFunc("/v1/", p.serveAPI)
	all.HandleFunc("/", p.serveConsole)
	return all
}

func (p *Portal) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Security-Policy", contentPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin") // paths hold secrets
	h.Set("Cache-Control", "no-store")
	h.Set("X-Robots-Tag", "noindex")
	switch {
	case !p.isOn():
		http.NotFound(w, r)
	case !p.limiter.Take(sourceOf(r), wait.Millis(), 1):
		p.limitHits.Note(packetpath.LimitPageRequests, packetpath.LimitSource{IP: sourceOf(r).WithZone("")}, wait.Millis())
		h.Set("Retry-After", "1")
		http.Error(w, "There are too many requests from your address: try again in a moment.", http.StatusTooManyRequests)
	default:
		p.routes.ServeHTTP(w, r)
	}
}

// sourceOf returns the address of the client. Only a proxy, which comes without TLS, may name another one. It appends to the list.
func sourceOf(r *http.Request) netip.Addr {
	if r.TLS == nil {
		hops := strings.Join(r.Header.Values("X-Forwarded-For"), ",")
		if ip, err := netip.ParseAddr(strings.TrimSpace(hops[strings.LastIndex(hops, ",")+1:])); err == nil {
			return ip
		}
	}
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	return from.Addr()
}

// noteGuess counts a request with a wrong secret, and slows its sender down. Right secrets wait, too: otherwise it could still tell.
func (p *Portal) noteGuess(r *http.Request) {
	p.Guesses.Add(1)
	for paid := 1; paid < guessCost && p.limiter.Take(sourceOf(r), wait.Millis(), 1); {
		paid++
	}
}

// sync waits a moment for the changes that were made at other members. Without a quorum, the member goes on with what it has.
func (p *Portal) sync(r *http.Request) (current bool) {
	return p.o.Cluster.Staleness(r.Context()) == nil
}

// handedConns is a listener for connections that the relay has accepted.
type handedConns struct {
	next   chan net.Conn
	room   chan struct{}
	closed chan struct{}
	once   sync.Once
}

func newHandedConns() *handedConns {
	return &handedConns{next: make(chan net.Conn), room: make(chan struct{}, maxConns), closed: make(chan struct{})}
}

// hand passes a connection to the server, and waits until that has closed it.
func (l *handedConns) hand(c net.Conn) bool {
	ended := make(chan struct{})
	select {
	case l.next <- &watchedConn{c, sync.OnceFunc(func() { close(ended) })}:
		<-ended
		return true
	case <-l.closed:
		return false
	}
}

func (l *handedConns) Accept() (net.Conn, error) {
	select {
	case c := <-l.next:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *handedConns) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *handedConns) Addr() net.Addr { return &net.TCPAddr{} }

type watchedConn struct {
	net.Conn
	ended func()
}

func (c *watchedConn) Close() error {
	defer c.ended()
	return c.Conn.Close()
}

// Close refuses further connections. It is for a portal that has not run.
func (p *Portal) Close() { _ = p.direct.Close() }

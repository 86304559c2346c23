package portal

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/rootd/rootd/transport/install"
)

const (
	// checkPath lies beside the invitations, so that a web server passes it on like them.
	checkPath = "/i/check"
	// checkHeader has the pin of the cluster, which shows that the answer is not that of another site.
	checkHeader = "Rootd-Pages"

	fetchWithin = 3 * time.Second
)

// fetched is what a device gets at an address of the pages.
type fetched struct {
	err       error             // nil: the pages of this cluster
	connected bool              // something has accepted the connection
	tried     netip.Addr        // the last address that was dialed; invalid if the name was not resolved
	leaf      *x509.Certificate // nil: there was no handshake
}

func (p *Portal) serveCheck(w http.ResponseWriter, _ *http.Request) {
	if key, err := p.pinned(); err == nil {
		w.Header().Set(checkHeader, key.pin)
	}
	_, _ = io.WriteString(w, "The pages of rootd are served here.\n") // the client may have disconnected
}

func pinOf(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return "sha256//" + base64.StdEncoding.EncodeToString(sum[:])
}

// verifyChain returns why a device would not trust a chain for a host. roots is nil for those of this machine.
func verifyChain(chain []*x509.Certificate, host string, roots *x509.CertPool, now time.Time) error {
	o := x509.VerifyOptions{DNSName: host, Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: now}
	for _, c := range chain[1:] {
		o.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(o)
	return err
}

// fetcher asks for the pages as curl does in the line of an invitation: without a proxy, and without following redirects.
type fetcher struct {
	dial    func(ctx context.Context, address string, trying func(netip.Addr)) (net.Conn, error)
	roots   *x509.CertPool // nil: those of this machine
	cluster string         // the pin
	now     time.Time
	within  time.Duration
}

func (f *fetcher) fetch(ctx context.Context, link install.Link) (result fetched) {
	ctx, cancel := context.WithTimeout(ctx, f.within)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, link.URL+checkPath, nil)
	if err != nil {
		return fetched{err: err}
	}
	conn, err := f.connect(ctx, request, link.Pin, &result)
	if err == nil {
		defer conn.Close()
		err = f.ask(conn, request)
	}
	result.err = err
	return result
}

// connect notes in seen how far it has come.
func (f *fetcher) connect(ctx context.Context, request *http.Request, pin string, seen *fetched) (net.Conn, error) {
	host, port := request.URL.Hostname(), request.URL.Port()
	if port == "" {
		port = request.URL.Scheme
	}
	conn, err := f.dial(ctx, net.JoinHostPort(host, port), func(ip netip.Addr) { seen.tried = ip })
	if err != nil {
		return nil, err
	}
	seen.connected = true
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline) // fails only if it is closed
	if request.URL.Scheme != "https" {
		return conn, nil
	}
	secure := tls.Client(conn, &tls.Config{
		ServerName: host, MinVersion: tls.VersionTLS12, InsecureSkipVerify: true, //nolint:gosec // VerifyConnection does it
		VerifyConnection: func(s tls.ConnectionState) error {
			seen.leaf = s.PeerCertificates[0]
			if pin == "" {
				return verifyChain(s.PeerCertificates, host, f.roots, f.now)
			}
			if pinOf(seen.leaf) != pin {
				return errors.New("another server answers there")
			}
			return nil
		},
	})
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return secure, nil
}

func (f *fetcher) ask(conn net.Conn, request *http.Request) error {
	if err := request.Write(conn); err != nil {
		return err
	}
	reply, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxHeader)), request)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	// A member of an older version has no page at this path, and one that limits requests does not show it.
	isMember := reply.Header.Get("Content-Security-Policy") == contentPolicy
	switch answered := reply.Header.Get(checkHeader); {
	case answered == f.cluster, answered == "" && isMember:
		return nil
	case answered != "":
		return errors.New("another cluster answers there")
	}
	return fmt.Errorf("a web server answers with status %d, and not with the portal", reply.StatusCode)
}

// dialPages resolves the name itself, so that the caller learns which address has failed.
func dialPages(ctx context.Context, address string, trying func(netip.Addr)) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	var conn net.Conn
	dialer := net.Dialer{Timeout: fetchWithin * 2 / 3 / time.Duration(len(ips))} // the rest is for the answer
	for _, ip := range ips {
		trying(ip.Unmap())
		if conn, err = dialer.DialContext(ctx, "tcp", net.JoinHostPort(ip.Unmap().String(), port)); err == nil {
			break
		}
	}
	return conn, err
}

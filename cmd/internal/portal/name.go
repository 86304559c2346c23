package portal

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/idna"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/portal/acme"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// Pages implements [admin.SignIn]. It fetches the pages as a device would.
func (p *Portal) Pages(ctx context.Context) (*admin.PagesStatus, error) {
	p.check(ctx, 0)
	return p.LastStatus(), nil
}

// LastStatus is [Portal.Pages] with the result of the last fetch. It does not wait.
func (p *Portal) LastStatus() *admin.PagesStatus {
	r := p.lastReach()
	s := &admin.PagesStatus{Pages: p.pages().Pages, Problem: p.certificate.Problem()}
	if p.isOn() {
		s.Served, s.Unreached = r.problem == "", r.problem
		s.Fetched = !r.at.IsZero() && !r.unknown
	}
	if c := p.certificate.Current(); c != nil {
		s.Expires = c.Leaf.NotAfter.UTC()
	}
	s.Expiring = strings.Join(problem.Texts(p.ExpiringCertificates()), "; ")
	return s
}

// ListProblems returns the problems of the certificates, and of the last fetch of the pages.
func (p *Portal) ListProblems() []problem.Problem {
	last := p.LastStatus()
	return slices.Concat(
		p.ExpiringCertificates(), problem.PortalOrderFailing.If(sourceACME, last.Problem), problem.PortalUnreached.If("", last.Unreached),
		p.arrivalProblems(),
	)
}

// SetPages implements [admin.SignIn].
func (p *Portal) SetPages(ctx context.Context, next *admin.Pages) (_ *admin.PagesStatus, err error) {
	if err := admission.OnlyLocal(ctx); err != nil {
		return nil, err
	}
	if next.URL != "" {
		if next.URL, err = cleanURL(next.URL); err != nil {
			return nil, err
		}
	}
	switch acme := next.ACME; {
	case acme == nil:
	case !strings.HasPrefix(next.URL, "https://") || !strings.ContainsAny(hostOf(next.URL), ".:"):
		return nil, admin.Refuse("", "a certificate by ACME needs a domain name or an IP address", "--no-acme does without")
	case isAddress(next.URL) && p.state().Feature() < fsm.RecordsLevel: // an older leader would order it with another key
		return nil, admin.Refuse("", "a certificate for an IP address needs feature level 5", "finish the upgrade: rootctl upgrade finalize")
	case isAddress(next.URL) && acme.Directory == "" && !datadir.IsPublic(netip.MustParseAddr(hostOf(next.URL))):
		return nil, admin.Refuse("", "Let's Encrypt issues no certificate for a private address", "give the public address of a server")
	case acme.Directory != "" && !strings.HasPrefix(acme.Directory, "https://"):
		return nil, admin.Refuse("", "the directory of ACME must begin with https://", "")
	case acme.Root != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(acme.Root)):
		return nil, admin.Refuse("", "the root of the ACME directory is not a certificate in PEM form", "")
	}
	err = p.records.Edit(ctx, "set portal", func(tx *records.Tx) error {
		if next.URL == "" && records.SignInProvider.Read(tx).Provider != nil {
			return admin.Refuse("", "sign-in needs the name", "turn it off first: rootctl sign-in provider none")
		}
		records.PublicPages.Put(tx, &records.Pages{Pages: *next, Set: p.now().UnixMilli()})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return p.Pages(ctx)
}

// cleanURL returns scheme and host of an address as people type it. The result goes into scripts, so it has no special characters.
func cleanURL(text string) (string, error) {
	text = strings.TrimSpace(text)
	if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
		text = "[" + text + "]"
	}
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" {
		return "", admin.Refuse("", "the portal needs a name of its own, without a path", "write zt.example.net, or zt.example.net:8443")
	}
	host := strings.TrimSuffix(u.Hostname(), ".")
	ip, notIP := netip.ParseAddr(host)
	if notIP != nil {
		host, err = idna.Lookup.ToASCII(host)
	} else {
		ip = ip.Unmap()
		host = ip.String() // as in a certificate
	}
	port, portErr := strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16)
	switch {
	case portErr != nil || port == 0:
		return "", admin.Refuse("", "the port must be a number from 1 to 65535", "write zt.example.net, or zt.example.net:8443")
	case err != nil || host == "" || strings.HasSuffix(host, ".") || ip.Zone() != "":
		return "", admin.Refuse("", "that is not a domain name", "write one such as zt.example.net")
	case u.Scheme != "https" && (u.Scheme != "http" || host != "localhost" && !ip.IsLoopback()):
		return "", admin.Refuse("", "the portal needs https://, because devices run what it sends", "")
	case u.Port() != "" && (u.Scheme != "https" || port != 443):
		host = net.JoinHostPort(host, strconv.FormatUint(port, 10))
	case ip.Is6():
		host = "[" + host + "]"
	}
	return u.Scheme + "://" + host, nil
}

func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

// isAddress reports whether the host of a URL is an IP address.
func isAddress(address string) bool {
	_, err := netip.ParseAddr(hostOf(address))
	return err == nil
}

func (p *Portal) wantedCertificate() acme.Order {
	if pages := p.pages(); pages.ACME != nil {
		return acme.Order{Name: hostOf(pages.URL), Placed: pages.Set, ACME: *pages.ACME}
	}
	return acme.Order{}
}

// CertificateByACME returns the certificate of the cluster if a handshake asks for its name, or else nil.
func (p *Portal) CertificateByACME(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if !p.isNamed(hello.ServerName) {
		return nil, nil //nolint:nilnil // package tls then takes another one
	}
	return p.certificate.Current(), nil
}

// Host returns the name or the address of the portal, or "" if it has none.
func (p *Portal) Host() string { return hostOf(p.pages().URL) }

func (p *Portal) isNamed(host string) bool {
	return host != "" && strings.EqualFold(host, p.Host())
}

// certificateFor gives the pinned key to those who come by an address, so that their lines work whatever happens to the name.
func (p *Portal) certificateFor(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if acme.IsChallenge(hello) {
		return p.certificate.Answer(hello)
	}
	if c, _ := p.CertificateByACME(hello); c != nil {
		return c, nil
	}
	if p.o.Certificate != nil && p.isNamed(hello.ServerName) {
		return p.o.Certificate(hello)
	}
	key, err := p.pinned()
	if err != nil {
		return nil, err
	}
	// A handshake to an IP address has no name. The certificate of the address has the pinned key, so it serves browsers and lines.
	if c := p.certificate.Current(); hello.ServerName == "" && validAt(c, p.now()) && pinOf(c.Leaf) == key.pin {
		return c, nil
	}
	return key.certificate, nil
}

func validAt(c *tls.Certificate, now time.Time) bool { return c != nil && now.Before(c.Leaf.NotAfter) }

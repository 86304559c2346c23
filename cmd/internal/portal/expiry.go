package portal

import (
	"crypto/tls"
	"crypto/x509"
	"maps"
	"slices"
	"time"

	"github.com/rootd/rootd/transport/problem"
)

// Where a certificate comes from.
const (
	sourceACME      = "acme"
	sourceFile      = "file"       // console.certificate
	sourceWebServer = "web_server" // in front of the portal
)

// operatorsCertificate returns that of console.certificate, or nil.
func (p *Portal) operatorsCertificate() *tls.Certificate {
	if p.o.Certificate == nil {
		return nil
	}
	c, _ := p.o.Certificate(nil) // the console reports a file that it cannot read
	return c
}

// Certificates returns the certificates that browsers get and that can expire, by their source.
func (p *Portal) Certificates() map[string]*x509.Certificate {
	all := map[string]*x509.Certificate{}
	if c := p.certificate.Current(); c != nil {
		all[sourceACME] = c.Leaf
	}
	own := p.operatorsCertificate()
	if own != nil {
		all[sourceFile] = own.Leaf
	}
	if r := p.lastReach(); r.of.ACME == nil && r.name != nil && r.name.leaf != nil && !r.ownKey {
		if own == nil || !own.Leaf.Equal(r.name.leaf) {
			all[sourceWebServer] = r.name.leaf
		}
	}
	return all
}

// endsSoon reports whether a certificate is in the last sixth of its life, and in its last 30 days. A renewal is due in the last third,
// so it has failed for a while.
func endsSoon(c *x509.Certificate, now time.Time) bool {
	return c.NotAfter.Sub(now) < min(c.NotAfter.Sub(c.NotBefore)/6, 30*24*time.Hour)
}

// ExpiringCertificates returns a problem for each certificate that is about to end, or has ended.
func (p *Portal) ExpiringCertificates() []problem.Problem {
	return expiryProblems(p.Certificates(), p.now())
}

func expiryProblems(certificates map[string]*x509.Certificate, now time.Time) (all []problem.Problem) {
	words := map[string]struct{ which, fix string }{
		sourceACME:      {"of the portal", "see rootctl portal status"},
		sourceFile:      {"in console.certificate", "replace the file"},
		sourceWebServer: {"of the web server in front of the portal", "renew it there"},
	}
	for _, source := range slices.Sorted(maps.Keys(certificates)) {
		c, verb := certificates[source], "expires"
		if !endsSoon(c, now) {
			continue
		}
		if now.After(c.NotAfter) {
			verb = "has expired"
		}
		end := c.NotAfter.UTC().Format("2006-01-02 15:04Z")
		all = append(all, problem.PortalCertificateExpiring.Newf(source,
			"the certificate %s %s at %s: %s", words[source].which, verb, end, words[source].fix))
	}
	return all
}

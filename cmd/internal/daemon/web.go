package daemon

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/console"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/safefs"
	"github.com/rootd/rootd/transport/vl1"
)

// listenConsole opens the port of the web console. If that fails, rootd still serves clients.
func (m *member) listenConsole(ctx context.Context) {
	c := &m.cfg.Console
	o := console.Options{Names: splitList(c.Names), Session: c.Session, Member: m.cluster.Name(), ID: m.dir.Meta.Cluster[:8] + "-" + m.cluster.Name()}
	o.IsValid = func(c admin.Credential) bool { return m.portal.Load().Admission.IsValid(c) }
	o.Directory = filepath.Join(m.dir.Path, "logins")
	o.ServeToken = func(pages *console.Server, w http.ResponseWriter, r *http.Request) bool {
		return m.portal.Load().ServeTokenLogin(pages, w, r, r.TLS == nil)
	}
	if c.Listen.IsValid() {
		var err error
		if !c.Listen.Addr().IsLoopback() {
			o.Certificate, o.Fingerprint, err = consoleTLS(c, m.dir.Path)
		}
		if o.Fingerprint != "" { // the name of the pages gets the certificate of the cluster instead
			o.Certificate.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
				return m.portal.Load().CertificateByACME(hello)
			}
		}
		if err == nil {
			m.web, err = m.platform.ListenTCP(ctx, c.Listen.String())
		}
		if err == nil {
			o.Address = c.Listen
			if a, ok := m.web.Addr().(*net.TCPAddr); ok { // with port 0, the system chose one
				o.Address = netip.AddrPortFrom(c.Listen.Addr(), uint16(a.Port))
			}
		} else {
			o.Missing = err.Error()
			m.log.Warn("no web console: correct the settings of [console]", "error", err)
		}
	}
	m.logins = console.NewLogins(o, m.log)
}

// serveConsole serves the web console until ctx ends. A failure does not stop rootd.
func (m *member) serveConsole(ctx context.Context, server *console.Server) {
	if err := server.Run(ctx, m.web); err != nil {
		m.log.Warn("no web console", "error", err)
	}
}

// consoleTLS returns the configured certificate, or a self-signed one with its fingerprint.
func consoleTLS(c *ConsoleConfig, dir string) (*tls.Config, string, error) {
	if c.Certificate != "" {
		files := &certificateFiles{certificate: c.Certificate, key: c.Key}
		_, err := files.get(nil)
		return &tls.Config{GetCertificate: files.get, MinVersion: tls.VersionTLS12}, "", err
	}
	path := filepath.Join(dir, "console.pem")
	b, err := safefs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if b, err = ownCertificate(); err == nil {
			err = datadir.CreateFile(path, b, 0o600)
		}
	}
	if err != nil {
		return nil, "", datadir.Explain(path, err)
	}
	pair, err := tls.X509KeyPair(b, b)
	if err != nil {
		return nil, "", datadir.Explain(path, err)
	}
	sum := sha256.Sum256(pair.Certificate[0])
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}, hex.EncodeToString(sum[:]), nil
}

// ownCertificate makes a self-signed certificate and its key.
func ownCertificate() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	t := &x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()), Subject: pkix.Name{CommonName: "rootd console"}, DNSNames: []string{"localhost"},
		NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(10, 0, 0), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	certificate, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, err
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...), nil
}

// certificateFiles reads a certificate that other software renews.
type certificateFiles struct {
	certificate, key string

	mu      sync.Mutex // guards the following fields
	changed time.Time
	pair    *tls.Certificate
}

func (f *certificateFiles) load() (tls.Certificate, error) {
	certificate, err := safefs.ReadFile(f.certificate)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := safefs.ReadFile(f.key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
}

func (f *certificateFiles) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fi, err := safefs.Stat(f.certificate)
	if err == nil && (f.pair == nil || !fi.ModTime().Equal(f.changed)) {
		var pair tls.Certificate
		if pair, err = f.load(); err == nil {
			f.pair, f.changed = &pair, fi.ModTime()
		}
	}
	if f.pair != nil {
		return f.pair, nil // during a renewal, the old pair stays in use
	}
	return nil, fmt.Errorf("certificate %s with key %s: %w", f.certificate, f.key, err)
}

// OpenConsole implements [admin.Console].
func (a answers) OpenConsole(ctx context.Context, q admin.ConsoleRequest) (*admin.ConsoleLink, error) {
	return a.m.logins.OpenConsole(ctx, q)
}

// links are the links at which devices fetch the planet, and the port for them.
type links struct {
	*install.Links
	listener net.Listener
	tls      *tls.Config
	pin      string // "": the certificate is from an authority
}

// listenLinks opens the port for links, if there is one. If that fails, rootd still serves clients.
func (m *member) listenLinks(ctx context.Context) {
	if !m.cfg.Console.Links.IsValid() {
		return
	}
	l, err := m.newLinks(ctx)
	if err != nil {
		m.log.Warn("no links to the planet: correct console.links and the certificate of the console", "error", err)
		return
	}
	m.links = l
}

func (m *member) newLinks(ctx context.Context) (l *links, err error) {
	c := &m.cfg.Console
	l = &links{}
	if l.Links, err = install.NewLinks(m.dir.Identity.SecretString(), func(ctx context.Context) (install.Planet, error) {
		p, err := m.cluster.Planet(ctx)
		if err != nil {
			return install.Planet{}, err
		}
		w, _, err := vl1.DecodeWorld(p.Raw)
		return install.Planet{World: w, TCP: m.servesTCP()}, err
	}, m.log); err != nil {
		return nil, err
	}
	if c.Certificate != "" {
		if l.tls, _, err = consoleTLS(c, m.dir.Path); err != nil {
			return nil, err
		}
	} else {
		pair, pin, err := l.Certificate()
		if err != nil {
			return nil, err
		}
		l.tls, l.pin = &tls.Config{Certificates: []tls.Certificate{*pair}, MinVersion: tls.VersionTLS12}, pin
	}
	l.listener, err = m.platform.ListenTCP(ctx, c.Links.String())
	return l, err
}

// linkAddress returns the host name or address at which devices reach the links, with the port.
func (m *member) linkAddress() string {
	c := &m.cfg.Console
	host, port := c.Links.Addr(), c.Links.Port()
	if a, ok := m.links.listener.Addr().(*net.TCPAddr); ok { // with port 0, the system chose one
		port = uint16(a.Port)
	}
	if names := splitList(c.Names); c.Certificate != "" && len(names) > 0 {
		return net.JoinHostPort(names[0], fmt.Sprint(port))
	}
	if e := m.cluster.Endpoints(); host.IsUnspecified() && len(e) > 0 {
		host = e[0].Addr()
	}
	return netip.AddrPortFrom(host, port).String()
}

// serveLinks serves the links until ctx ends. A failure does not stop rootd.
func (m *member) serveLinks(ctx context.Context) {
	if m.links == nil {
		return
	}
	if err := m.links.Run(ctx, m.links.listener, m.links.tls); err != nil {
		m.log.Warn("no links to the planet", "error", err)
	}
}

// PlanetLink implements [admin.Links].
func (a answers) PlanetLink(_ context.Context, q admin.PlanetLinkRequest) (*admin.PlanetLink, error) {
	const what = "make planet link"
	l := a.m.links
	if l == nil {
		return nil, admin.Refuse(what, "this server does not serve links", `set links = "0.0.0.0:9997" under [console] in its configuration, open this TCP port, and restart rootd`)
	}
	life := time.Duration(q.Life) * time.Second
	if life < admin.MinLinkLife || life > admin.MaxLinkLife {
		return nil, admin.Refuse(what, fmt.Sprintf("a link cannot be valid for %s", life), fmt.Sprintf("choose between %s and %s", admin.MinLinkLife, admin.MaxLinkLife))
	}
	end := time.Now().Add(life).Truncate(time.Second).UTC()
	return &admin.PlanetLink{URL: "https://" + a.m.linkAddress() + "/" + l.Token(end), Expires: end, Pin: l.pin}, nil
}

// listenFrontends opens the ports of the API for front ends. If that fails, rootd still serves clients. Like zerotier-one, it uses the number of
// its UDP port, so the two do not collide.
func (m *member) listenFrontends(ctx context.Context) {
	var failed []string
	for _, a := range m.cfg.Frontends.Listen {
		if a.Port() == 0 {
			a = netip.AddrPortFrom(a.Addr(), m.sockets.Addrs()[0].Port())
		}
		l, err := m.platform.ListenTCP(ctx, a.String())
		if err != nil {
			failed = append(failed, err.Error())
			continue
		}
		m.frontends = append(m.frontends, l)
	}
	switch {
	case len(m.frontends) == 0 && len(failed) > 0:
		m.log.Warn("no API for front ends: stop what uses the port, or set frontends.listen", "error", strings.Join(failed, "; "))
	case len(failed) > 0:
		m.log.Info("the API for front ends does not listen on all its addresses", "error", strings.Join(failed, "; "))
	}
}

// frontendsToken returns the token of the API for front ends, or "" if there is no such API. A failure does not stop rootd.
func (m *member) frontendsToken() string {
	if len(m.frontends) == 0 {
		return ""
	}
	token, err := m.dir.Token()
	if err != nil {
		m.log.Warn("no API for front ends", "error", err)
		return ""
	}
	return token
}

// serveFrontends serves the API for front ends until ctx ends. A failure does not stop rootd.
func (m *member) serveFrontends(ctx context.Context, source *netadmin.FrontEnds, token string) {
	if token == "" {
		return
	}
	synced := struct {
		*netadmin.FrontEnds
		admin.Syncer
	}{source, m.cluster}
	if err := controllerapi.NewServer(synced, token, m.log).Run(ctx, m.frontends...); err != nil {
		m.log.Warn("no API for front ends", "error", err)
	}
}

// serveHTTP serves metrics and health until ctx ends.
func serveHTTP(ctx context.Context, m *member, registry *prometheus.Registry, l net.Listener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	_, port, err := net.SplitHostPort(l.Addr().String())
	if err != nil {
		return err
	}
	mux.Handle("GET /targets", serveTargets(m.cluster.View(), m.cluster.ID(), port))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		ready, problems := m.Ready()
		if !ready {
			http.Error(w, strings.Join(problem.Texts(problems), "\n"), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, strings.Join(append([]string{"ok"}, problem.Texts(problems)...), "\n"))
	})
	return admin.Serve(ctx, "metrics", &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}, l)
}

package install

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/net/netutil"
)

// Links serves the scripts at secret addresses, for a limited time:
//
//	/TOKEN          the script for shells
//	/TOKEN/windows  the script for Windows
//	/TOKEN/planet   the planet itself
//
// A token is its expiry time plus a MAC. The MAC key is derived from the root's secret. So every member accepts every link, nothing is stored,
// and a link cannot be revoked. Any goroutine may use Links.
type Links struct {
	mac    []byte
	secret string
	planet func(context.Context) (Planet, error)
	log    *slog.Logger
}

const (
	endLen = 4 // seconds since 1970
	macLen = 16

	maxConns = 256

	ended    = "This link has expired. rootctl planet link makes a new one."
	noPlanet = "The planet cannot be read: see the log of rootd."
)

// NewLinks derives the key of the tokens from the root's secret. planet returns the current planet.
func NewLinks(secret string, planet func(context.Context) (Planet, error), log *slog.Logger) (*Links, error) {
	key, err := hkdf.Key(sha256.New, []byte(secret), nil, "rootd planet links", sha256.Size)
	return &Links{mac: key, secret: secret, planet: planet, log: log}, err
}

// Token returns a token that expires at end.
func (l *Links) Token(end time.Time) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(end.Unix()))
	return base64.RawURLEncoding.EncodeToString(append(b, l.sum(b)...))
}

func (l *Links) sum(b []byte) []byte {
	h := hmac.New(sha256.New, l.mac)
	h.Write(b)
	return h.Sum(nil)[:macLen]
}

// expiry returns the expiry time of a token, and whether its MAC is valid.
func (l *Links) expiry(token string) (time.Time, bool) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil || len(b) != endLen+macLen || !hmac.Equal(b[endLen:], l.sum(b[:endLen])) {
		return time.Time{}, false
	}
	return time.Unix(int64(binary.BigEndian.Uint32(b)), 0), true
}

func (l *Links) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token, form, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	end, ok := l.expiry(token)
	write := map[string]func(Planet) string{
		"": Shell, "windows": PowerShell, "planet": func(p Planet) string { return string(p.AppendBinary(nil)) },
	}[form]
	switch {
	case !ok || write == nil || r.Method != http.MethodGet && r.Method != http.MethodHead:
		http.NotFound(w, r)
		return
	case !time.Now().Before(end):
		http.Error(w, ended, http.StatusGone)
		return
	}
	p, err := l.planet(r.Context())
	if err != nil {
		http.Error(w, noPlanet, http.StatusServiceUnavailable)
		l.log.Warn("no planet for a link", "error", err)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if form == "planet" {
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", "attachment; filename=planet")
	}
	_, _ = io.WriteString(w, write(p)) // the device may have disconnected
	l.log.Info("a device fetched the planet by a link", "source", r.RemoteAddr)
}

// Certificate returns a self-signed certificate, and the pin of its key for curl. The key is the same at all members.
func (l *Links) Certificate() (*tls.Certificate, string, error) {
	raw, err := hkdf.Key(sha256.New, []byte(l.secret), nil, "rootd planet links, TLS", 32)
	if err != nil {
		return nil, "", err
	}
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), raw) // fails for one secret in 2³²
	if err != nil {
		return nil, "", err
	}
	now := time.Now()
	t := &x509.Certificate{
		SerialNumber: big.NewInt(now.UnixNano()), Subject: pkix.Name{CommonName: "rootd"}, DNSNames: []string{"localhost"},
		NotBefore: now.AddDate(0, 0, -1), NotAfter: now.AddDate(10, 0, 0), ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, "", err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return nil, "", err
	}
	sum := sha256.Sum256(public)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, "sha256//" + base64.StdEncoding.EncodeToString(sum[:]), nil
}

// Run serves the links until ctx ends. Clients are not authenticated, so the limits are tight.
func (l *Links) Run(ctx context.Context, on net.Listener, c *tls.Config) error {
	srv := &http.Server{
		Handler: l, ReadTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second, IdleTimeout: 10 * time.Second, MaxHeaderBytes: 8 << 10,
		ErrorLog: slog.NewLogLogger(l.log.Handler(), slog.LevelDebug),
	}
	defer context.AfterFunc(ctx, func() { _ = srv.Close() })()
	if err := srv.Serve(tls.NewListener(netutil.LimitListener(on, maxConns), c)); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve links: %w", err)
	}
	return nil
}

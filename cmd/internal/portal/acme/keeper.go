// Package acme gets the certificate of a cluster's name by ACME.
//
// The leader orders and renews it with certmagic. All files are in the log, so every member serves the certificate, and answers the
// challenge (TLS-ALPN-01) at whichever member the authority arrives.
package acme

import (
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3"
	"github.com/miekg/dns"
	"go.uber.org/zap"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/record"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// ChallengeProtocol is the protocol that a TLS server must offer for the authority.
const ChallengeProtocol = acmez.ACMETLS1Protocol

// Order says which certificate the cluster wants. The zero value is none.
type Order struct {
	Name   string
	Placed int64 // when, in ms: an operator who has mended something orders again, and need not wait for the next attempt
	admin.ACME
}

// IsAddress reports whether the order is for an IP address.
func (o *Order) IsAddress() bool {
	_, err := netip.ParseAddr(o.Name)
	return err == nil
}

// challengeName returns the name in the handshake of a challenge. For an IP address, that is its reverse name (RFC 8738).
func (o *Order) challengeName() string {
	if reverse, err := dns.ReverseAddr(o.Name); err == nil {
		return strings.TrimSuffix(reverse, ".")
	}
	return o.Name
}

// Options configure a [Keeper].
type Options struct {
	Cluster *cluster.Cluster
	Key     records.Key
	Wanted  func() Order
	Logger  *slog.Logger
	// AddressKey returns the key for the certificate of an IP address. A handshake to an address does not show whether it comes from a
	// browser, or from the line of an invitation. So the certificate must have the key that those lines pin.
	AddressKey func() (crypto.PrivateKey, error)
}

// Keeper keeps the certificate. Any goroutine may use it.
type Keeper struct {
	o       Options
	storage storage
	records *records.Editor

	mu     sync.Mutex     // guards the following fields
	from   record.Version // of the files that pair was read from
	of     Order
	pair   *tls.Certificate
	cache  *certmagic.Cache // nil before the first use
	closed bool
}

const (
	checkEvery  = time.Second
	orderWithin = 5 * time.Minute
	firstRetry  = 2 * time.Minute // Let's Encrypt allows five failures an hour
	retryUpTo   = time.Hour
	maxFailure  = 600 // bytes
	loopback    = "127.0.0.1"
)

// New returns a keeper.
func New(o Options) *Keeper {
	editor := records.NewEditor(o.Cluster)
	return &Keeper{o: o, records: editor, storage: storage{editor, o.Key}}
}

func (o *Order) directory() string { return cmp.Or(o.Directory, certmagic.LetsEncryptProductionCA) }

// issuer returns the name of the authority in the paths of certmagic.
func (o *Order) issuer() string { return (&certmagic.ACMEIssuer{CA: o.directory()}).IssuerKey() }

// Current returns the certificate, or nil if there is none for the name.
func (k *Keeper) Current() *tls.Certificate {
	order, all := k.o.Wanted(), k.records.State().Records.VersionOf(records.ACMEFiles.Name)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.of != order {
		k.pair = nil
	} else if k.from == all {
		return k.pair
	}
	if k.of, k.from = order, all; order.Name == "" {
		return nil
	}
	// Missing files give no pair. Neither do a new key and an old certificate, during a renewal.
	chain, _ := k.storage.Load(context.Background(), certmagic.StorageKeys.SiteCert(order.issuer(), order.Name))
	key, _ := k.storage.Load(context.Background(), certmagic.StorageKeys.SitePrivateKey(order.issuer(), order.Name))
	if pair, err := tls.X509KeyPair(chain, key); err == nil {
		k.pair = &pair
	}
	return k.pair
}

// Problem returns why the last order has failed, or "".
func (k *Keeper) Problem() string {
	last, order := records.ACMEOutcome.Read(k.records.Now()), k.o.Wanted()
	if last.Failure == "" || last.Placed != order.Placed {
		return ""
	}
	have := "there is none"
	if c := k.Current(); c != nil {
		have = "the present one ends at " + c.Leaf.NotAfter.UTC().Format("2006-01-02 15:04Z")
	}
	if retry := records.ACMERetry.Read(k.records.Now()); retry.RetryAt != 0 && retry.Placed == order.Placed {
		have += "; the next attempt is at " + time.UnixMilli(retry.RetryAt).UTC().Format("2006-01-02 15:04Z")
	}
	return fmt.Sprintf("no new certificate for %s (%s): %s", order.Name, have, last.Failure)
}

// IsChallenge reports whether a handshake comes from an authority.
func IsChallenge(hello *tls.ClientHelloInfo) bool {
	return slices.Equal(hello.SupportedProtos, []string{ChallengeProtocol})
}

// Answer returns the certificate that answers a challenge.
func (k *Keeper) Answer(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	order := k.o.Wanted()
	if order.Name == "" || !strings.EqualFold(hello.ServerName, order.challengeName()) {
		return nil, errors.New("no certificate is ordered for this name")
	}
	_ = k.o.Cluster.Sync(hello.Context()) // the leader has just stored the challenge; without a quorum it is not found
	config, err := k.config(&order, &attempt{})
	if err != nil {
		return nil, err
	}
	return config.GetCertificate(hello)
}

// attempt has what differs between the orders of one certificate.
type attempt struct {
	profile  string
	port     int  // on loopback, and in use
	replaces bool // the order names the old certificate, which exempts it from rate limits
	refusals refusals
}

type keySource func() (crypto.PrivateKey, error)

func (f keySource) GenerateKey() (crypto.PrivateKey, error) { return f() }

func (k *Keeper) config(order *Order, a *attempt) (*certmagic.Config, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return nil, errors.New("rootd is stopping")
	}
	quiet := zap.NewNop()
	if k.cache == nil { // it stays empty, but certmagic needs one
		unused := func(certmagic.Certificate) (*certmagic.Config, error) { return nil, errors.ErrUnsupported }
		k.cache = certmagic.NewCache(certmagic.CacheOptions{GetConfigForCert: unused, Logger: quiet})
	}
	template := certmagic.Config{
		Storage: k.storage, Logger: quiet, DisableStorageCheck: true, DisableARI: !a.replaces, ReusePrivateKeys: true,
	}
	if order.IsAddress() {
		template.KeySource = keySource(k.o.AddressKey)
	}
	config := certmagic.New(k.cache, template)
	issuer := certmagic.ACMEIssuer{
		CA: order.directory(), TestCA: order.directory(), Email: order.Email, Agreed: true, Logger: zap.New(&a.refusals),
		DisableHTTPChallenge: true, ListenHost: loopback, AltTLSALPNPort: a.port, Profile: a.profile, TrustedRoots: order.roots(),
	}
	config.Issuers = []certmagic.Issuer{unattended{certmagic.NewACMEIssuer(config, issuer)}}
	return config, nil
}

// unattended is an issuer that never asks for an e-mail address on the terminal.
type unattended struct{ *certmagic.ACMEIssuer }

func (u unattended) PreCheck(ctx context.Context, names []string, _ bool) error {
	return u.ACMEIssuer.PreCheck(ctx, names, false)
}

// isDue reports whether a certificate is missing, or in the last third of its life.
func isDue(c *tls.Certificate, now time.Time) bool {
	return c == nil || c.Leaf.NotAfter.Sub(now) < c.Leaf.NotAfter.Sub(c.Leaf.NotBefore)/3
}

// schedule spaces the attempts for one order.
type schedule struct {
	order     Order
	notBefore time.Time
	retry     time.Duration
}

func (s *schedule) allows(order Order) bool {
	if s.order != order {
		*s = schedule{order: order}
	}
	return !time.Now().Before(s.notBefore)
}

// note doubles the pause after each attempt, until the certificate is no longer due. A wrong clock makes even a new one due.
func (s *schedule) note() {
	s.retry = wait.Backoff{First: firstRetry, Max: retryUpTo}.Next(s.retry)
	s.notBefore = time.Now().Add(s.retry)
}

// resume continues the pauses that a former leader has logged. now is the time of the cluster.
func (s *schedule) resume(order Order, last *records.Retry, now time.Time) {
	*s = schedule{order: order}
	if last.Placed == order.Placed && last.RetryAt != 0 {
		s.retry = time.Duration(last.Pause) * time.Millisecond
		s.notBefore = time.Now().Add(min(time.UnixMilli(last.RetryAt).Sub(now), retryAfterUpTo))
	}
}

// obey makes the pause as long as the CA has asked for.
func (s *schedule) obey(pause time.Duration) {
	if until := time.Now().Add(pause); until.After(s.notBefore) {
		s.notBefore = until
	}
}

func (k *Keeper) now() time.Time { return k.o.Cluster.View().Clock().Now() }

// isDue reports whether the certificate is due by its dates, or by the advice of the CA.
func (k *Keeper) isDue(advised *advice) bool {
	c := k.Current()
	return isDue(c, k.now()) || advised.isDue(c.Leaf, k.now())
}

// Run orders certificates while this member leads, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	defer k.close()
	var attempts schedule
	var advised advice
	for wait.Tick(ctx, checkEvery) {
		order := k.o.Wanted()
		if order.Name == "" || !k.o.Cluster.IsLeader() {
			attempts = schedule{}
			continue
		}
		if c := k.Current(); !isDue(c, k.now()) {
			advised.update(ctx, &order, c.Leaf, k.now())
		}
		if !k.isDue(&advised) {
			attempts = schedule{}
			continue
		}
		if attempts.order != order {
			if k.o.Cluster.Sync(ctx) != nil { // the former leader may have logged a failure
				continue
			}
			attempts.resume(order, records.ACMERetry.Read(k.records.Now()), k.now())
		}
		if !attempts.allows(order) {
			continue
		}
		a := &attempt{replaces: attempts.retry == 0} // the old certificate may be the cause of a failure
		err := k.order(ctx, &order, a, &advised)
		attempts.note()
		attempts.obey(time.Duration(a.refusals.pause.Load()))
		if ctx.Err() == nil {
			k.report(ctx, &attempts, err)
		}
	}
}

func (k *Keeper) close() {
	k.mu.Lock()
	cache := k.cache
	k.closed = true
	k.mu.Unlock()
	if cache != nil {
		cache.Stop()
	}
}

func (k *Keeper) order(ctx context.Context, order *Order, a *attempt, advised *advice) error {
	ctx, cancel := context.WithTimeout(ctx, orderWithin)
	defer cancel()
	if err := k.o.Cluster.Sync(ctx); err != nil || !k.isDue(advised) { // the former leader may have stored one
		return err
	}
	// certmagic would open a port for the challenge, unless it finds that port in use. Any member answers, so the leader needs none.
	held, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(loopback, "0"))
	if err != nil {
		return err
	}
	defer held.Close()
	a.port = held.Addr().(*net.TCPAddr).Port
	if a.profile, err = order.profile(ctx); err != nil {
		return err
	}
	config, err := k.config(order, a)
	if err != nil {
		return err
	}
	site, account := certmagic.StorageKeys.CertsSitePrefix(order.issuer(), order.Name), "acme/"+certmagic.StorageKeys.Safe(order.issuer())
	if err := k.storage.deleteFunc(ctx, func(path string) bool { return !isBelow(path, site) && !isBelow(path, account) }); err != nil {
		return err
	}
	if k.Current() == nil {
		return config.ObtainCertSync(ctx, order.Name)
	}
	return config.RenewCertSync(ctx, order.Name, true)
}

func (k *Keeper) report(ctx context.Context, attempts *schedule, err error) {
	order := &attempts.order
	next := records.Outcome{Placed: order.Placed}
	var retry records.Retry
	if err != nil {
		next.Failure = strings.ToValidUTF8(fmt.Sprintf("%.*s", maxFailure, strings.Join(strings.Fields(err.Error()), " ")), "?")
		retry.Placed = order.Placed
		retry.Pause, retry.RetryAt = attempts.retry.Milliseconds(), k.now().Add(time.Until(attempts.notBefore)).UnixMilli()
		k.o.Logger.Warn("no certificate by ACME; retrying", "name", order.Name, "error", next.Failure)
	} else {
		k.o.Logger.Info("got a certificate by ACME", "name", order.Name)
	}
	if *records.ACMERetry.Read(k.records.Now()) != retry {
		_ = records.ACMERetry.Set(ctx, k.records, "note the pause of ACME", &retry) // below its feature level, only this leader keeps it
	}
	if *records.ACMEOutcome.Read(k.records.Now()) != next {
		_ = records.ACMEOutcome.Set(ctx, k.records, "note the result of ACME", &next) // the log has it, too
	}
}

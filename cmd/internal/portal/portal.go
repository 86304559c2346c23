package portal

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/certificate"
	"github.com/rootd/rootd/cmd/internal/document"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// Options configure a [Portal].
type Options struct {
	Cluster  *cluster.Cluster
	Identity *vl1.SecretIdentity
	Networks *controller.Controller
	// Listens returns the public address at which [Portal.ServeConn] gets connections, or the zero value.
	Listens func() netip.AddrPort
	// ListensIPv6 is the same for IPv6 alone.
	ListensIPv6 func() netip.AddrPort
	// ForeignRoots returns the roots through which untouched devices can join, if any.
	ForeignRoots func() []vl1.Address
	// Certificate is the operator's own for the name of the pages. It may be nil.
	Certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	Logger      *slog.Logger
}

// Portal is a member's part of the public pages. Any goroutine may use it.
type Portal struct {
	o           Options
	key         backup.Key
	pageKey     []byte // for the MACs in the pages of devices
	pinned      func() (*pinnedKey, error)
	certificate *certificate.Keeper

	pages       *document.Of[pagesSettings]
	signIn      *document.Of[signInSettings]
	tokens      *document.Of[[]apiToken]
	invitations [shards]*document.Of[[]invitation]

	provider  discovery
	limiter   *packetpath.PrefixLimiter
	limitHits packetpath.LimitHits
	direct    *handedConns
	operators Operators
	routes    *http.ServeMux

	// Admitted counts the devices that this member has let in, and Guesses the requests with a wrong secret.
	Admitted, Guesses atomic.Uint64
}

// pinnedKey is the certificate for those who reach a member by its address.
type pinnedKey struct {
	certificate *tls.Certificate
	pin         string
}

// New returns a portal. Call it before the packet path runs.
func New(o Options) *Portal {
	c := o.Cluster
	p := &Portal{
		o: o, key: backup.NewKey(o.Identity), limiter: packetpath.NewPrefixLimiter(1<<12, requestRate, requestBurst), direct: newHandedConns(),
		pages: document.New[pagesSettings](c, "pages"), signIn: document.New[signInSettings](c, "sign-in"), tokens: document.New[[]apiToken](c, "API tokens"),
	}
	p.pageKey, _ = hkdf.Key(sha256.New, []byte(o.Identity.SecretString()), nil, "rootd sign-in pages", sha256.Size) // fails only for a wrong size
	for i := range p.invitations {
		p.invitations[i] = document.New[[]invitation](c, fmt.Sprintf("invitations %x", i))
	}
	p.pinned = sync.OnceValues(func() (*pinnedKey, error) {
		links, err := install.NewLinks(o.Identity.SecretString(), nil, o.Logger)
		if err != nil {
			return nil, err
		}
		certificate, pin, err := links.Certificate()
		return &pinnedKey{certificate, pin}, err
	})
	p.certificate = certificate.New(certificate.Options{
		Cluster: c, Key: p.key, Wanted: p.wantedCertificate, Port: func() uint16 { return o.Listens().Port() }, Logger: o.Logger,
	})
	p.routes = p.newRoutes()
	o.Networks.SetSignIn(p.signInPage)
	return p
}

func (p *Portal) state() *fsm.State { return p.o.Cluster.View().State() }

// now is the cluster's time, which a member with a wrong clock has, too.
func (p *Portal) now() time.Time { return p.o.Cluster.View().Clock().Now().UTC() }

// isOn reports whether an operator has asked for anything that needs pages.
func (p *Portal) isOn() bool {
	return p.pages.Now().URL != "" || len(*p.tokens.Now()) > 0 ||
		slices.ContainsFunc(p.invitations[:], func(d *document.Of[[]invitation]) bool { return len(*d.Now()) > 0 })
}

// onlyLocal refuses what would let an operator keep access after their certificate is revoked.
func onlyLocal(ctx context.Context) error {
	if _, remote := admin.CallerOf(ctx); remote {
		return admin.Refuse("", "this cannot be done from another machine", "run it on a member")
	}
	return nil
}

// networkRef names a network. A later network with the same ID is another one, and must not inherit who may enter.
type networkRef struct {
	ID      vl2.NetworkID `json:"id"`
	Created int64         `json:"created"`
}

func refTo(s *fsm.State, id vl2.NetworkID) (networkRef, *network.Entry, error) {
	n, ok := s.Networks.Network(id)
	if !ok {
		return networkRef{}, nil, &admin.Error{Status: http.StatusNotFound, Why: fmt.Sprintf("there is no network %s", id), Hint: "rootctl network list shows them"}
	}
	return networkRef{id, n.Created}, n, nil
}

func (r networkRef) existsIn(s *fsm.State) bool {
	n, ok := s.Networks.Network(r.ID)
	return ok && n.Created == r.Created
}

func seconds(n uint32) time.Duration { return time.Duration(n) * time.Second }

package portal

import (
	"context"
	"crypto"
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/portal/acme"
	"github.com/rootd/rootd/cmd/internal/portal/arrivals"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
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
	// SeenAt returns the address at which other roots see this member now, or the zero value. It may be nil.
	SeenAt func() netip.Addr
	// IsGone reports whether an endpoint has an address that this member has lost. It may be nil.
	IsGone func(netip.Addr) bool
	// ForeignRoots returns the roots through which untouched devices can join, if any.
	ForeignRoots func() []vl1.Address
	// NoteFormerPlanet takes the planet that an install command has replaced. It may be nil.
	NoteFormerPlanet func(ctx context.Context, f *records.FormerPlanet, isNewUse bool) error
	// RelayMoon returns the moon that those devices should orbit, or nil.
	RelayMoon func() *vl1.World
	// Certificate is the operator's own for the name of the pages. It may be nil.
	Certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// Session is how long a login by an API token lasts.
	Session time.Duration
	// Proxied is set if this member has a port for a web server.
	Proxied bool
	// Check lets the member fetch its own pages. BehindNAT then reports whether an address is its own, but on none of its interfaces.
	Check     bool
	BehindNAT func(netip.Addr) bool
	Logger    *slog.Logger
}

// Portal is a member's part of the public pages. Any goroutine may use it.
type Portal struct {
	// Admission decides for these pages.
	Admission *admission.Service

	o           Options
	records     *records.Editor
	key         records.Key
	pinned      func() (*pinnedKey, error)
	certificate *acme.Keeper

	limiter   *packetpath.PrefixLimiter
	limitHits packetpath.LimitHits
	direct    *handedConns
	operators Operators
	routes    *http.ServeMux

	checking sync.Mutex // held during a fetch, so that callers share it
	reach    atomic.Pointer[reach]

	arrivals *arrivals.Follower

	// Guesses counts the requests with a wrong secret.
	Guesses atomic.Uint64
}

// pinnedKey is the certificate for those who reach a member by its address.
type pinnedKey struct {
	certificate *tls.Certificate
	pin         string
	links       *install.Links // serves the planet to the jobs of devices
}

// New returns a portal. Call it before the packet path runs.
func New(o Options) *Portal {
	c := o.Cluster
	p := &Portal{
		o: o, records: records.NewEditor(c), key: records.NewKey(o.Identity),
		limiter: packetpath.NewPrefixLimiter(1<<12, requestRate, requestBurst), direct: newHandedConns(),
	}
	p.Admission = admission.New(admission.Options{Log: c, Identity: o.Identity, Networks: o.Networks.Admin(), Pages: p, Audit: c, Logger: o.Logger})
	c.SetTokenParents(p.Admission)
	p.pinned = sync.OnceValues(func() (*pinnedKey, error) {
		// A device that is cut off fetches the planet twice a minute, which would fill the log.
		links, err := install.NewLinks(o.Identity.SecretString(), p.currentPlanet, slog.New(slog.DiscardHandler))
		if err != nil {
			return nil, err
		}
		certificate, pin, err := links.Certificate()
		return &pinnedKey{certificate, pin, links}, err
	})
	p.certificate = acme.New(acme.Options{
		Cluster: c, Key: p.key, Wanted: p.wantedCertificate, AddressKey: p.pinnedPrivateKey, Logger: o.Logger,
	})
	p.arrivals = arrivals.New(arrivals.Options{
		Check: o.Networks.CheckArrival, HasAccess: p.hasAccess, Report: p.reportArrival, Logger: o.Logger,
	})
	p.routes = p.newRoutes()
	o.Networks.SetSignIn(p.Admission.SignInPage)
	o.Networks.Admin().SetMoves(admission.MoveOf)
	return p
}

func (p *Portal) pinnedPrivateKey() (crypto.PrivateKey, error) {
	key, err := p.pinned()
	if err != nil {
		return nil, err
	}
	return key.certificate.PrivateKey, nil
}

func (p *Portal) state() *fsm.State { return p.o.Cluster.View().State() }

// now is the cluster's time, which a member with a wrong clock has, too.
func (p *Portal) now() time.Time { return p.o.Cluster.View().Clock().Now().UTC() }

// isOn reports whether an operator has asked for anything that needs pages.
func (p *Portal) isOn() bool { return p.pages().URL != "" || admission.NeedsPages(p.state()) }

func (p *Portal) pages() *records.Pages { return records.PublicPages.Read(p.records.Now()) }

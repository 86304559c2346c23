package challenge

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/miekg/dns"
	"golang.org/x/net/publicsuffix"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

var _ admin.DeviceCertificates = (*Service)(nil)

func networkIn(state *fsm.State, id vl2.NetworkID) (*network.Network, error) {
	e, ok := state.Networks.Network(id)
	if !ok {
		return nil, fmt.Errorf("network %s: %w", id, admin.ErrNotFound)
	}
	return e.Network, nil
}

// Certificates implements [admin.DeviceCertificates].
func (s *Service) Certificates(ctx context.Context, q *admin.CertificatesQuery) (*admin.Certificates, error) {
	n, err := networkIn(s.records.State(), q.Network)
	if err != nil {
		return nil, err
	}
	z := s.zoneOf(q.Network)
	if z == nil {
		return &admin.Certificates{Network: n.ID, Domain: names.Domain(n)}, nil
	}
	name := placeholder + "." + z.Domain
	if q.Name != "" {
		if name, err = wholeName(q.Name, z.Domain); err != nil {
			return nil, err
		}
	}
	if q.Check && z.unfit == nil {
		s.checkZones(ctx, []*zone{z})
	}
	c := s.describe(z)
	if z.unfit == nil {
		c.Clients = clients(c.URL, name)
	}
	return c, nil
}

// CheckCertificates implements [admin.DeviceCertificates].
func (s *Service) CheckCertificates(ctx context.Context) ([]admin.Certificates, error) {
	s.checkZones(ctx, s.activeZones())
	all := []admin.Certificates{}
	for _, z := range s.zones() {
		all = append(all, *s.describe(z))
	}
	return all, nil
}

func (s *Service) describe(z *zone) *admin.Certificates {
	state := s.records.State()
	c := &admin.Certificates{Network: z.Network, Domain: z.Domain, On: true, NameServer: z.NameServer, Records: z.publicRecords(state)}
	if ip := serviceAddress(z.network); z.unfit == nil {
		c.URL, c.NameServers = "http://"+strings.TrimSuffix(netip.AddrPortFrom(ip, 80).String(), ":80"), s.lastCheck(z).servers
	}
	for _, g := range z.grants {
		name := state.Networks.DeviceOrEmpty(z.Network, g.Device).Name
		c.Allowed = append(c.Allowed, admin.CertificateGrant{Name: g.Name, Device: g.Device, DeviceName: name})
	}
	c.Problems = slices.DeleteFunc([]string{s.listenProblem(), s.problemOf(z)}, func(text string) bool { return text == "" })
	return c
}

func (z *zone) delegationRecord() string { return z.Domain + ". NS " + z.NameServer + "." }

// publicRecords returns the records to create. The name of the portal has its addresses already.
func (z *zone) publicRecords(state *fsm.State) []string {
	all := []string{z.delegationRecord()}
	if z.NameServer == portalName(records.In(state)) {
		return all
	}
	for i := range state.Members {
		for _, e := range state.Members[i].Endpoints {
			line := z.NameServer + ". AAAA " + e.Addr().String()
			if e.Addr().Is4() {
				line = z.NameServer + ". A " + e.Addr().String()
			}
			if !slices.Contains(all, line) {
				all = append(all, line)
			}
		}
	}
	return all
}

// portalName returns "" unless the portal has a domain name.
func portalName(from records.Source) string {
	u, err := url.Parse(records.PublicPages.Read(from).URL)
	if err != nil || !hostName.MatchString(u.Hostname()) {
		return ""
	}
	return u.Hostname()
}

// SetCertificates implements [admin.DeviceCertificates].
func (s *Service) SetCertificates(ctx context.Context, q *admin.CertificatesChange) (*admin.Certificates, error) {
	decide := func(tx *records.Tx, n *network.Network) error {
		if !q.On {
			records.CertificateZones.Delete(tx, records.RowOf(n.ID).Key)
			for g := range records.CertificateGrants.InNetwork(tx.State, n.ID) {
				records.CertificateGrants.Delete(tx, g.Key)
			}
			return nil
		}
		z, err := planZone(tx, n, plain(q.NameServer))
		if err == nil {
			records.CertificateZones.Put(tx, z)
		}
		return err
	}
	return s.change(ctx, "set certificates", &admin.CertificatesQuery{Network: q.Network, Check: true}, q.DryRun, decide)
}

// change runs a transaction about a network, and answers a query after it. A dry run describes what the transaction would store.
func (s *Service) change(
	ctx context.Context, what string, q *admin.CertificatesQuery, dryRun bool, decide func(*records.Tx, *network.Network) error,
) (*admin.Certificates, error) {
	var planned *admin.Certificates
	run := func(tx *records.Tx) error {
		n, err := networkIn(tx.State, q.Network)
		if err != nil {
			return err
		}
		if err := decide(tx, n); err != nil || !dryRun {
			return err
		}
		planned = &admin.Certificates{Network: n.ID, Domain: names.Domain(n)}
		if stored := records.CertificateZones.Get(tx, records.RowOf(n.ID).Key); stored != nil {
			planned = s.describe(newZone(tx.State, n, stored, records.CertificateGrants.All(tx)))
		}
		return nil
	}
	if dryRun {
		err := s.records.Try(run)
		return planned, err
	}
	if err := s.records.Edit(ctx, what, run); err != nil {
		return nil, err
	}
	return s.Certificates(ctx, q)
}

// planZone returns the record for a network, or why its domain cannot be delegated.
func planZone(tx *records.Tx, n *network.Network, nameServer string) (*records.CertificateZone, error) {
	if unfit := checkNetwork(n); unfit != nil {
		return nil, unfit
	}
	z := &records.CertificateZone{Row: records.RowOf(n.ID), Domain: names.Domain(n), NameServer: nameServer}
	for other := range records.CertificateZones.All(tx) {
		switch {
		case other.Network == n.ID && other.Domain == z.Domain && z.NameServer == "":
			z.NameServer = other.NameServer
		case other.Network != n.ID && (dns.IsSubDomain(other.Domain, z.Domain) || dns.IsSubDomain(z.Domain, other.Domain)):
			why := fmt.Sprintf("network %s has certificates for %s, so its devices could prove the same names", other.Network, other.Domain)
			return nil, admin.Refuse("", why, "give each network a separate domain")
		}
	}
	portal := portalName(tx)
	if z.NameServer == "" && names.SharesDomain(n) {
		return nil, admin.Refuse("", z.Domain+" is shared with a resolver, and delegating it would remove all its public records",
			"a domain with public records gets no certificates: give the network a subdomain that has none; "+
				"or, if the other names are all private, give --name-server")
	}
	if z.NameServer == "" {
		z.NameServer = defaultNameServer(z.Domain, portal, len(tx.State.Members))
	}
	switch {
	case dns.IsSubDomain(z.Domain, portal):
		return nil, admin.Refuse("", fmt.Sprintf("delegating %s would remove the portal %s from the public DNS", z.Domain, portal),
			"give the network a domain of its own, such as home."+z.Domain)
	case z.NameServer == "":
		return nil, admin.Refuse("", "delegating "+z.Domain+" would remove all its public records",
			"give the network a domain of its own, such as home."+z.Domain+"; or, if it has none, give --name-server")
	case len(z.NameServer) > maxName || !hostName.MatchString(z.NameServer):
		return nil, admin.Refuse("", fmt.Sprintf("the name server %.80q is not a domain name", z.NameServer), "write one such as ns.example.com")
	case dns.IsSubDomain(z.Domain, z.NameServer):
		return nil, admin.Refuse("", "the name server cannot be inside "+z.Domain+", whose names are not public", "choose a name beside it")
	}
	return z, nil
}

// defaultNameServer returns "" for a registered domain, which usually has public records. A single server takes the name of the portal,
// because that already follows its address.
func defaultNameServer(domain, portal string, members int) string {
	if registered, err := publicsuffix.EffectiveTLDPlusOne(domain); err != nil || registered == domain {
		return ""
	}
	if portal != "" && members <= 1 {
		return portal
	}
	_, parent, _ := strings.Cut(domain, ".")
	return "rootd-ns." + parent
}

// AllowCertificate implements [admin.DeviceCertificates].
func (s *Service) AllowCertificate(ctx context.Context, q *admin.CertificateGrantChange) (*admin.Certificates, error) {
	return s.change(ctx, "set a name for certificates", &admin.CertificatesQuery{Network: q.Network}, q.DryRun,
		func(tx *records.Tx, _ *network.Network) error { return s.changeGrant(tx, q) })
}

func (s *Service) changeGrant(tx *records.Tx, q *admin.CertificateGrantChange) error {
	z := records.CertificateZones.Get(tx, records.RowOf(q.Network).Key)
	if z == nil {
		return admin.Refuse("", "certificates are off in this network", "rootctl network certificate on "+q.Network.String())
	}
	name, err := wholeName(q.Name, z.Domain)
	if err != nil {
		return err
	}
	for g := range records.CertificateGrants.InNetwork(tx.State, q.Network) {
		if !isCurrent(tx.State, z.Domain, g) {
			records.CertificateGrants.Delete(tx, g.Key)
		}
	}
	row := rowOf(q.Network, name, q.Device)
	d, exists := tx.State.Networks.Device(q.Network, q.Device)
	// An authority takes the nearest CAA record above a name, and would find that of the name in between.
	isNested := strings.HasPrefix(name, wildcard) && strings.Count(strings.TrimSuffix(name, z.Domain), ".") > 2
	switch {
	case !q.Allowed && s.o.Names.Owns(q.Network, q.Device, name):
		return admin.Refuse("", name+" leads to this device, so the device may always prove it", "rename the device, or remove the record")
	case !q.Allowed && records.CertificateGrants.Get(tx, row.Key) == nil:
		return checkNoneWasMeant(tx, q, name)
	case !q.Allowed:
		records.CertificateGrants.Delete(tx, row.Key)
	case !exists:
		return fmt.Errorf("device %s: %w", q.Device, admin.ErrNotFound)
	case name == z.Domain:
		return admin.Refuse("", "the challenge of "+name+" also proves its wildcard", "allow '"+wildcard+name+"', which includes it")
	case isNested:
		return admin.Refuse("", "a wildcard can have at most one label before "+z.Domain, "write one such as '*.nas'")
	default:
		records.CertificateGrants.Put(tx, &records.CertificateGrant{Row: row, Name: name, Device: q.Device, Created: d.Created})
	}
	return nil
}

// checkNoneWasMeant refuses to disallow a name that a device lacks, if a grant stays that has this device or this name. The request may
// have a typing mistake, and the operator would believe that the grant has ended.
func checkNoneWasMeant(tx *records.Tx, q *admin.CertificateGrantChange, name string) error {
	var staying []string
	for g := range records.CertificateGrants.All(tx) {
		if g.Network == q.Network && (g.Device == q.Device || g.Name == name) {
			staying = append(staying, g.Name+" for "+cmp.Or(tx.State.Networks.DeviceOrEmpty(q.Network, g.Device).Name, g.Device.String()))
		}
	}
	if len(staying) == 0 {
		return nil
	}
	why := fmt.Sprintf("%s is not an allowed name of device %s; still allowed: %s", name, q.Device, strings.Join(staying, ", "))
	return admin.Refuse("", why, "nothing was changed; check the device and the name")
}

package records

import (
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// certificatesLevel is the feature level at which all members answer challenges.
const certificatesLevel = 8

// CertificateZones are the networks whose devices get certificates. They stay, because the public DNS has the present delegations.
var CertificateZones = declare(Stays, Collection[CertificateZone]{
	Name: "certificates", Noun: "domain for certificates", Level: certificatesLevel, PerNetwork: true, Limit: 1,
	Label:    func(z *CertificateZone) string { return z.Domain },
	Describe: func(z *CertificateZone) string { return z.Domain + " at " + z.NameServer },
})

// CertificateZone is a domain that is delegated to the cluster. Its row is [RowOf].
type CertificateZone struct {
	Row
	// Domain is that of the network when certificates were turned on. A lesser role may change the network's domain, and must not get
	// certificates for another one by that.
	Domain     string `json:"domain"`
	NameServer string `json:"name_server"`
}

// CertificateGrants are the names that devices may prove in addition to their own.
var CertificateGrants = declare(Narrows, Collection[CertificateGrant]{
	Name: "certificates.names", Noun: "allowed name for certificates", Level: certificatesLevel, PerNetwork: true, Limit: 250,
	Label:    func(g *CertificateGrant) string { return g.Name },
	Describe: func(g *CertificateGrant) string { return g.Name + " for device " + g.Device.String() },
})

// CertificateGrant is a name for a device. Its key is the network, the name, a space and the device.
type CertificateGrant struct {
	Row
	Name    string      `json:"name"` // whole; it may begin with "*."
	Device  vl1.Address `json:"device"`
	Created int64       `json:"created"` // of the device, so that one that is forgotten and joins again does not keep the name
}

// Challenges are the TXT records that devices have asked for.
var Challenges = declare(Bookkeeping, Collection[Challenge]{
	Name: "certificates.challenges", Noun: "ACME challenge", Level: certificatesLevel, PerNetwork: true, Limit: 10_000,
})

// Challenge has the values of one device for one name. Its key is like that of a [CertificateGrant].
type Challenge struct {
	Row
	Name    string      `json:"name"` // the name to prove, without _acme-challenge
	Device  vl1.Address `json:"device"`
	Values  []string    `json:"values"` // the newest last
	Expires time.Time   `json:"expires"`
}

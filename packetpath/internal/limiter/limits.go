// Package limiter has the rate limits of the packet path.
//
// They use no locks, allocate nothing, have a fixed size, and take the time as an argument in milliseconds. A table that is too small
// shares or forgets entries; each type documents the effect. Hashes have a random seed, so an attacker cannot choose what shares an entry.
package limiter

import "time"

// Limits bound what one sender can make the root do. Rates are per second, and a burst is how many may come at once. Each limit has a
// counter.
type Limits struct {
	NewcomerRate         float64 // new identities, per IPv4 /24 or IPv6 /48
	NewcomerBurst        int
	RekeyRate            float64 // packets of known peers without a session, per prefix
	RekeyBurst           int
	ValidationWorkers    int // goroutines that run the memory-hard hash
	ValidationQueue      int // identities that wait for validation
	HelloRate            float64
	HelloBurst           int
	WhoisRate            float64 // addresses
	WhoisBurst           int
	EchoRate             float64
	EchoBurst            int
	GatherRate           float64
	GatherBurst          int
	GatherMax            int           // members in one answer
	PlanetInterval       time.Duration // between two worlds to one client
	RelayFrom            float64       // bytes from one endpoint; 0: no limit
	RelayTo              float64       // bytes to one peer; 0: no limit
	IntroductionInterval time.Duration // between two introductions of one pair; 0: no introductions
	IntroductionRate     float64       // introductions because of one sender
	IntroductionBurst    int
	MaxSessions          int
}

// DefaultLimits are high enough for honest clients, even if many share one address. A device that scans its network sends two GATHERs for
// each ARP request. It then needs a WHOIS and an introduction for each device that it has found. The longest answer to a GATHER fits
// into an IPv6 packet of 1,280 bytes.
func DefaultLimits() Limits {
	return Limits{
		NewcomerRate: 10, NewcomerBurst: 100, RekeyRate: 500, RekeyBurst: 5000,
		ValidationWorkers: 1, ValidationQueue: 1024,
		HelloRate: 10, HelloBurst: 20, WhoisRate: 200, WhoisBurst: 5000, EchoRate: 6, EchoBurst: 12,
		GatherRate: 2000, GatherBurst: 10_000, GatherMax: 234, PlanetInterval: 10 * time.Second,
		RelayFrom: 64 << 20, RelayTo: 64 << 20, IntroductionInterval: 30 * time.Second, IntroductionRate: 200, IntroductionBurst: 5000,
		MaxSessions: 1_000_000,
	}
}

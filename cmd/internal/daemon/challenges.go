package daemon

import (
	"net/netip"

	"github.com/rootd/rootd/cmd/internal/challenge"
	"github.com/rootd/rootd/fsm/datadir"
)

func (m *member) newChallenges() *challenge.Service {
	return challenge.New(challenge.Options{
		Cluster: m.cluster, Names: m.names, Addresses: m.challengeAddresses, BehindNAT: m.isBehindNAT,
		Resolver: m.publicDNS, Logger: m.log,
	})
}

// challengeAddresses returns where the public DNS server listens.
func (m *member) challengeAddresses() ([]netip.AddrPort, error) {
	if configured := m.cfg.Certificates.Listen; len(configured) > 0 {
		return configured, nil
	}
	machine, err := datadir.ReadInterfaces()
	if err != nil {
		return nil, err
	}
	return challenge.DefaultAddresses(m.cluster.Endpoints(), machine), nil
}

// challengeMetrics are the metrics about the certificates of devices.
func challengeMetrics(all *metrics) {
	all.add("challenge_requests_total", counter, "Requests of devices to publish or remove an ACME challenge, by result.", []string{"result"},
		func(m *member) []sample {
			c := &m.challenges.Requests
			return list(value("accepted", c.Done.Load()), value("refused", c.Refused.Load()), value("failed", c.Failed.Load()),
				value("limited", c.Limited.Load()))
		})
	all.add("challenge_queries_total", counter, "Queries to the public DNS server for ACME challenges, by result.", []string{"result"},
		func(m *member) []sample {
			c := &m.challenges.Queries
			return list(value("answered", c.Done.Load()), value("refused", c.Refused.Load()), value("failed", c.Failed.Load()),
				value("limited", c.Limited.Load()))
		})
}

package daemon

import "github.com/rootd/rootd/transport/admin"

// upstreamMetrics are the metrics about foreign roots and their devices.
func upstreamMetrics(all *metrics) {
	value := func(label string, n uint64) sample { return sample{value: float64(n), labels: []string{label}} }
	all.add("upstream_speaker", gauge, "1 if this member speaks to the foreign roots.", nil, func(m *member) []sample {
		u := m.upstream.Status()
		return one(yes(u != nil && u.Speaker == m.cluster.Name()))
	})
	all.add("upstream_roots", gauge, "Foreign roots by state, as the speaker reports them.", []string{"state"}, func(m *member) (list []sample) {
		byState := map[string]uint64{}
		if u := m.upstream.Status(); u != nil {
			for i := range u.Roots {
				byState[u.Roots[i].State]++
			}
		}
		for _, state := range []string{admin.RootAnswers, admin.RootPartly, admin.RootSilent, admin.RootCollision, admin.RootUnknown} {
			list = append(list, value(state, byState[state]))
		}
		return list
	})
	all.add("upstream_devices", gauge, "Devices of the foreign planet in the whole cluster, by path: direct or relayed.", []string{"path"},
		func(m *member) []sample {
			u := m.upstream.Status()
			if u == nil {
				u = &admin.Upstream{}
			}
			return []sample{value("direct", uint64(u.Direct)), value("relayed", uint64(u.Relayed))}
		})
	all.add("upstream_sent_bytes_total", counter, "Bytes sent to foreign roots, for them or to be relayed.", nil, func(m *member) []sample {
		return one(float64(m.upstream.Counters().SentBytes))
	})
	all.add("upstream_packets_total", counter, "Packets to foreign roots (sent), and among them questions for identities (whois) and packets "+
		"of the root's devices (forwarded); packets of their devices (direct, relayed); packets dropped because they are not authentic (invalid), "+
		"answer no question (unasked), exceed a rate (limited), or find a full queue (dropped).", []string{"what"}, func(m *member) []sample {
		c := m.upstream.Counters()
		return []sample{
			value("sent", c.SentPackets), value("whois", c.Whois), value("forwarded", c.Forwarded), value("direct", c.ReceivedDirect),
			value("relayed", c.ReceivedRelayed), value("invalid", c.Invalid), value("unasked", c.Unasked), value("limited", c.Limited),
			value("dropped", c.Dropped),
		}
	})
	all.add("upstream_pairs", gauge, "Pairs of a device of the foreign planet and one of the own that this member keeps.", nil,
		func(m *member) []sample { return one(float64(m.upstream.Pairs().Len())) })
	all.add("upstream_pairs_refused_total", counter, "Packets of such pairs that were dropped because there was no room for the pair.", nil,
		func(m *member) []sample { return one(float64(m.upstream.Pairs().Refused())) })
	all.add("upstream_moves_total", counter, "Devices of the foreign planet that this member has handed to another one (handoff), or taken "+
		"from a dead one (rescue).", []string{"why"}, func(m *member) []sample {
		c := m.upstream.Counters()
		return []sample{value("handoff", c.Moves), value("rescue", c.Rescues)}
	})
}

package daemon

import (
	"time"

	gometrics "github.com/hashicorp/go-metrics/compat"
	gmprom "github.com/hashicorp/go-metrics/compat/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/fsm/table"
	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/packetpath/controller"
	"github.com/rootd/rootd/packetpath/services"
	"github.com/rootd/rootd/packetpath/tcprelay"
	"github.com/rootd/rootd/snapshot/agent"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/link"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/rpc"
)

// metricDef describes a metric: its name without "rootd_", type and help text.
type metricDef struct {
	name, kind, help string
	labels           []string
}

const (
	counter   = "counter"
	gauge     = "gauge"
	histogram = "histogram"
)

// sample is the current value of a metric.
type sample struct {
	value  float64
	labels []string

	// A histogram also has these; value is the sum.
	count   uint64
	buckets map[float64]uint64
}

type memberMetric struct {
	metricDef
	read func(*member) []sample
}

// metrics are those that are not counters of the packet path.
type metrics []memberMetric

func (all *metrics) add(name, kind, help string, labels []string, read func(*member) []sample) {
	*all = append(*all, memberMetric{metricDef{name, kind, help, labels}, read})
}

// of returns a function that adds metrics with one value, which all come from the same part of a member.
func of[T any](all *metrics, part func(*member) *T) func(name, kind, help string, f func(*T) float64) {
	return func(name, kind, help string, f func(*T) float64) {
		all.add(name, kind, help, nil, func(m *member) []sample { return one(f(part(m))) })
	}
}

func one(v float64) []sample { return []sample{{value: v}} }

// collector exports the counters of all packages to Prometheus. It reads them at each scrape.
type collector struct {
	m        *member
	counters [len(packetpath.CounterDefs)]*prometheus.Desc
	metrics  []memberMetric
	descs    []*prometheus.Desc
}

func newCollector(m *member) *collector {
	c := &collector{m: m, metrics: memberMetrics()}
	for i, d := range packetpath.CounterDefs {
		c.counters[i] = prometheus.NewDesc("rootd_"+d.Name+"_total", d.Help, nil, nil)
	}
	for _, d := range c.metrics {
		c.descs = append(c.descs, prometheus.NewDesc("rootd_"+d.name, d.help, d.labels, nil))
	}
	return c
}

func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.counters {
		out <- d
	}
	for _, d := range c.descs {
		out <- d
	}
}

func (c *collector) Collect(out chan<- prometheus.Metric) {
	s := c.m.root.Stats()
	for i, d := range c.counters {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(s.Counters[i]))
	}
	for i, d := range c.metrics {
		kind := prometheus.GaugeValue
		if d.kind == counter {
			kind = prometheus.CounterValue
		}
		for _, v := range d.read(c.m) {
			if d.kind == histogram {
				out <- prometheus.MustNewConstHistogram(c.descs[i], v.count, v.value, v.buckets, v.labels...)
				continue
			}
			out <- prometheus.MustNewConstMetric(c.descs[i], kind, v.value, v.labels...)
		}
	}
}

// newRegistry returns the registry of /metrics. Call it once per process, because Raft reports through a global sink of its metrics
// library. Only the compat packages reach that sink: Raft imports them, and a build tag chooses the library behind them.
func newRegistry(m *member) (*prometheus.Registry, error) {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), newCollector(m))
	sink, err := gmprom.NewPrometheusSinkFrom(gmprom.PrometheusOpts{Registerer: r})
	if err != nil {
		return nil, err
	}
	conf := gometrics.DefaultConfig("rootd")
	conf.EnableHostname, conf.EnableRuntimeMetrics = false, false
	if _, err := gometrics.NewGlobal(conf, sink); err != nil {
		return nil, err
	}
	return r, nil
}

func yes(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func memberMetrics() metrics {
	var all metrics
	add := all.add
	path := of(&all, func(m *member) *packetpath.Stats { s := m.root.Stats(); return &s })
	state := of(&all, func(m *member) *fsm.State { return m.cluster.View().State() })
	log := of(&all, func(m *member) *replica.Stats { s := m.cluster.Replica.Stats(); return &s })
	prop := of(&all, func(m *member) *replica.ProposerMetrics { s := m.cluster.Proposer.Metrics(); return &s })
	backup := of(&all, func(m *member) *agent.Status { s := m.copies.Counters(); return &s })

	add("ready", gauge, "1 if /readyz reports that devices are served.", nil, func(m *member) []sample {
		return one(yes(m.isReady()))
	})
	add("start_time_seconds", gauge, "Start time of the process in seconds since 1970.", nil, func(m *member) []sample {
		return one(float64(m.started.UnixMilli()) / 1000)
	})

	path("sessions", gauge, "Devices with a session at this member.", func(s *packetpath.Stats) float64 { return float64(s.Sessions) })
	path("refused_peers", gauge, "Devices here that may not use this root.",
		func(s *packetpath.Stats) float64 { return float64(s.Refused) })
	path("newcomer_queue_packets", gauge, "HELLOs of unknown identities waiting for validation.", func(s *packetpath.Stats) float64 { return float64(s.UnknownWaiting) })
	path("rekey_queue_packets", gauge, "Packets of known devices waiting for a key agreement.", func(s *packetpath.Stats) float64 { return float64(s.KnownWaiting) })
	path("multicast_groups", gauge, "Multicast groups with at least one subscriber.", func(s *packetpath.Stats) float64 { return float64(s.Groups.Groups) })
	path("multicast_subscriptions", gauge, "Multicast subscriptions.", func(s *packetpath.Stats) float64 { return float64(s.Groups.Pairs) })
	for _, c := range []struct {
		name, kind, help string
		f                func(*packetpath.SocketStats) float64
	}{
		{"socket_overflow_packets_total", counter, "Datagrams lost because the receive buffer was full.", func(s *packetpath.SocketStats) float64 { return float64(s.Overflowed) }},
		{"socket_truncated_packets_total", counter, "Oversized datagrams, dropped.", func(s *packetpath.SocketStats) float64 { return float64(s.Truncated) }},
		{"socket_send_full_packets_total", counter, "Datagrams dropped because the send buffer was full.", func(s *packetpath.SocketStats) float64 { return float64(s.SendFull) }},
		{"socket_rejected_packets_total", counter, "Datagrams that the kernel rejected.", func(s *packetpath.SocketStats) float64 { return float64(s.Rejected) }},
		{"socket_cut_packets_total", counter, "IPv4 datagrams that the kernel first refused as too large. It fragments others without a count.", func(s *packetpath.SocketStats) float64 { return float64(s.Cut) }},
		{"socket_segmented_packets_total", counter, "Datagrams sent with segmentation offload (GSO).", func(s *packetpath.SocketStats) float64 { return float64(s.Segmented) }},
		{"socket_coalesced_packets_total", counter, "Datagrams received with receive offload (GRO).", func(s *packetpath.SocketStats) float64 { return float64(s.Coalesced) }},
		{"socket_batch_waits_total", counter, "Times that a reader waited for more packets: see udp.batch_wait.", func(s *packetpath.SocketStats) float64 { return float64(s.BatchWaits) }},
		{"socket_gro", gauge, "Sockets of the address with receive offload; 0 if the kernel does not support it or udp.offload is off.", func(s *packetpath.SocketStats) float64 { return yes(s.CanCoalesce) }},
		{"socket_gso", gauge, "Sockets of the address with segmentation offload; 0 if the kernel or the device does not support it or udp.offload is off.", func(s *packetpath.SocketStats) float64 { return yes(s.CanSegment) }},
		{"socket_receive_buffer_bytes", gauge, "Total receive buffer of the sockets of the address, as granted by the kernel.", func(s *packetpath.SocketStats) float64 { return float64(s.RecvBuffer) }},
	} {
		add(c.name, c.kind, c.help, []string{"listen"}, func(m *member) []sample { return perListen(m, c.f) })
	}

	state("peers", gauge, "Devices in the log.", func(s *fsm.State) float64 { return float64(s.Peers) })
	state("planet_timestamp_seconds", gauge, "Timestamp of the published planet in seconds since 1970.", func(s *fsm.State) float64 {
		if s.Planet == nil {
			return 0
		}
		return float64(s.Planet.World.Timestamp) / 1000
	})
	state("log_halted", gauge, "1 if this member stopped applying the log; rootctl status shows why.", func(s *fsm.State) float64 { return yes(s.Halted != "") })
	state("peer_changes_total", counter, "Changes of devices applied since the cluster began.", func(s *fsm.State) float64 { return float64(s.Counters.Changes) })
	state("peers_created_total", counter, "Devices added since the cluster began.", func(s *fsm.State) float64 { return float64(s.Counters.Created) })
	state("peers_expired_total", counter, "Devices removed after long silence since the cluster began.", func(s *fsm.State) float64 { return float64(s.Counters.Expired) })
	state("peers_refused_total", counter, "New devices refused by the max_peers setting, since the cluster began.", func(s *fsm.State) float64 { return float64(s.Counters.Full) })
	state("peer_collisions_total", counter, "Changes ignored because another identity holds the address, since the cluster began.", func(s *fsm.State) float64 { return float64(s.Counters.Collisions) })
	state("backup_timestamp_seconds", gauge, "Time of the newest verified backup in seconds since 1970; 0: none.", func(s *fsm.State) float64 { return float64(s.Backups.Last.Taken) / 1000 })
	add("backup_overdue", gauge, "1 if the newest backup is older than three intervals, or than backup.max_age.", nil, func(m *member) []sample { return one(yes(m.copies.Overdue(time.Now()) != "")) })
	backup("backups_total", counter, "Verified backups made by this member.", func(s *agent.Status) float64 { return float64(s.Backups) })
	backup("backup_failures_total", counter, "Failed backups of this member.", func(s *agent.Status) float64 { return float64(s.Failures) })
	backup("backups_removed_total", counter, "Old backups removed by this member.", func(s *agent.Status) float64 { return float64(s.Removed) })
	backup("backup_bytes", gauge, "Size of this member's last backup.", func(s *agent.Status) float64 { return float64(s.Bytes) })
	backup("backup_duration_seconds", gauge, "Duration of this member's last backup, including verification.", func(s *agent.Status) float64 { return s.Took.Seconds() })
	add("reset_reasons_total", counter, "Devices made to test their paths, by the reason that began the reset.", []string{"reason"},
		func(m *member) (all []sample) {
			for reason, n := range m.root.ResetReasons() {
				all = append(all, value(reason, n))
			}
			return all
		})
	add("table_bytes", gauge, "Memory of the device table.", nil, func(m *member) []sample {
		return one(float64(m.cluster.View().State().Table().Stats().Bytes))
	})

	log("log_leader", gauge, "1 if this member is the leader.", func(s *replica.Stats) float64 { return yes(s.State == "leader") })
	log("log_has_leader", gauge, "1 if a leader is known.", func(s *replica.Stats) float64 { return yes(s.LeaderID != "") })
	log("log_term", gauge, "Raft term.", func(s *replica.Stats) float64 { return float64(s.Term) })
	log("log_commit_index", gauge, "Index of the last committed entry.", func(s *replica.Stats) float64 { return float64(s.CommitIndex) })
	log("log_applied_index", gauge, "Index of the last applied entry.", func(s *replica.Stats) float64 { return float64(s.AppliedIndex) })
	log("log_last_contact_seconds", gauge, "Time since the last contact with the leader; 0 at the leader.", func(s *replica.Stats) float64 { return s.LastContact.Seconds() })
	log("log_bytes", gauge, "Size of the log on disk.", func(s *replica.Stats) float64 { return float64(s.LogBytes) })
	log("log_freelist_bytes", gauge, "Memory of the log's free list.", func(s *replica.Stats) float64 { return float64(s.FreelistBytes) })
	log("log_writes_total", counter, "Write transactions of the log.", func(s *replica.Stats) float64 { return float64(s.LogWrites) })

	prop("proposer_entries_total", counter, "Log entries proposed.", func(s *replica.ProposerMetrics) float64 { return float64(s.Entries) })
	prop("proposer_failed_entries_total", counter, "Log entries that failed and were retried.", func(s *replica.ProposerMetrics) float64 { return float64(s.Failed) })
	prop("proposer_changes_total", counter, "Changes of devices proposed.", func(s *replica.ProposerMetrics) float64 { return float64(s.Changes) })
	log("proposer_bytes_total", counter, "Bytes of log entries proposed.", func(s *replica.Stats) float64 { return float64(s.ProposedBytes) })
	prop("proposer_pending_peers", gauge, "Devices with changes that are not proposed yet.", func(s *replica.ProposerMetrics) float64 { return float64(s.Pending) })
	prop("proposer_dropped_total", counter, "Changes dropped because too many were waiting; the devices are observed again later.", func(s *replica.ProposerMetrics) float64 { return float64(s.Dropped) })
	prop("proposer_deferred_total", counter, "Endpoint changes delayed because they followed too soon after the last one.", func(s *replica.ProposerMetrics) float64 { return float64(s.Deferred) })
	operationMetrics(&all)
	pagesMetrics(&all)
	challengeMetrics(&all)
	upstreamMetrics(&all)
	clusterMetrics(&all)
	networkMetrics(&all)
	tcpMetrics(&all)
	return all
}

// perListen adds up the counters of the sockets of each listen address.
func perListen(m *member, f func(*packetpath.SocketStats) float64) []sample {
	s := m.root.Stats()
	var all []sample
	for i := range s.Sockets {
		name := s.Sockets[i].Addr.String()
		if n := len(all); n == 0 || all[n-1].labels[0] != name {
			all = append(all, sample{labels: []string{name}})
		}
		all[len(all)-1].value += f(&s.Sockets[i])
	}
	return all
}

// clusterMetrics are the metrics about other members. Those of the cluster port have no samples if it is off.
func clusterMetrics(all *metrics) {
	add, log := all.add, of(all, func(m *member) *replica.Stats { s := m.cluster.Replica.Stats(); return &s })
	port := func(name, kind, help string, labels []string, read func(*member) []sample) {
		add(name, kind, help, labels, func(m *member) []sample {
			if m.cluster.Network == nil {
				return nil
			}
			return read(m)
		})
	}

	add("members", gauge, "Members by status.", []string{"status"}, func(m *member) []sample { return membersByStatus(m.cluster.View().State()) })
	add("endpoint_unreached", gauge, "1 for each endpoint of a running member that devices cannot reach.",
		[]string{"member", "address"}, (*member).unreachedSamples)
	add("fenced", gauge, "1 if this member does not answer devices, because the cluster considers it dead or because it is still catching up.", nil, func(m *member) []sample {
		return one(yes(m.cluster.Fenced()))
	})

	port("rescue_waiting_peers", gauge, "Devices of dead members awaiting failover to this member.", nil, func(m *member) []sample {
		return one(float64(m.steering.Awaited()))
	})
	port("state_hash_mismatch", gauge, "1 if this member's state differs from that of the other voters at the same index.", nil, func(m *member) []sample {
		return one(yes(m.cluster.Consistency.Latest().Differs()))
	})
	add("member_repair", gauge, "1 for each member that repairs itself, or still has the files from before a repair.",
		[]string{"member", "cause"}, (*member).repairSamples)
	port("state_hash_index", gauge, "Log index of the last comparison with the other members' state; 0: none.", nil, func(m *member) []sample {
		if d := m.cluster.Consistency.Latest(); d != nil {
			return one(float64(d.Index))
		}
		return one(0)
	})

	log("log_worst_write_seconds", gauge, "Longest write to the log since the process started.", func(s *replica.Stats) float64 { return s.WorstWrite.Seconds() })
	log("log_pending_write_seconds", gauge, "Duration of the current write to the log; it grows while the disk hangs.", func(s *replica.Stats) float64 { return s.PendingWrite.Seconds() })
	log("log_restarts_total", counter, "Restarts of Raft to change its timeouts.", func(s *replica.Stats) float64 { return float64(s.Restarts) })

	port("link_datagrams_total", counter, "Datagrams of the members' link: sent, unsent (the kernel refused them), received.", []string{"what"}, func(m *member) []sample {
		s := m.cluster.Network.Link.Stats()
		return list(value("sent", s.Sent), value("unsent", s.Unsent), value("received", s.Received))
	})
	port("link_packets_total", counter, "Packets for devices of other members: sent (out) and received (in). Sent packets also count as split if they were sent in pieces, and as tcp if they used TCP.", []string{"what"}, func(m *member) []sample {
		s := m.cluster.Network.Link.Stats()
		return list(value("out", s.Relayed), value("in", s.Inbound), value("split", s.Split), value("tcp", s.ByTCP))
	})
	port("link_unsent_packets_total", counter, "Packets for devices of other members that were not sent, by reason.", []string{"reason"}, func(m *member) []sample {
		s := m.cluster.Network.Link.Stats()
		return list(value("unknown_member", s.UnknownMember), value("no_key", s.NoKey), value("no_route", s.NoRoute), value("too_long", s.TooLong), value("tcp_full", s.TCPDropped))
	})
	port("link_refused_datagrams_total", counter, "Datagrams to the members' link that were dropped, by reason.", []string{"reason"}, func(m *member) []sample {
		return linkRefused(m.cluster.Network.Link.Stats())
	})
	port("link_exchanges_total", counter, "Key exchanges of the members' link: agreed, failed, and offers refused.", []string{"what"}, func(m *member) []sample {
		s := m.cluster.Network.Link.Stats()
		return list(value("agreed", s.Agreed), value("failed", s.FailedExchanges), value("refused", s.RefusedOffers))
	})
	perLink := func(name, help string, f func(*link.MemberStats) (float64, bool)) {
		port(name, gauge, help, []string{"member"}, func(m *member) []sample {
			var all []sample
			for _, o := range m.cluster.Network.Link.Stats().Members {
				if v, ok := f(&o); ok {
					all = append(all, sample{value: v, labels: []string{m.cluster.View().State().MemberName(table.MemberID(o.ID))}})
				}
			}
			return all
		})
	}
	perLink("link_alive", "1 if the member answers probes of the link.", func(o *link.MemberStats) (float64, bool) { return yes(o.Alive), true })
	perLink("link_tcp", "1 while packets to the member use TCP because UDP is blocked; rootctl status names the port to open.", func(o *link.MemberStats) (float64, bool) { return yes(o.TCP), true })
	perLink("link_packet_size_bytes", "Largest IP packet that reaches the member by UDP, as measured.", func(o *link.MemberStats) (float64, bool) {
		return float64(o.PacketSize), o.PacketSize > 0
	})
	perLink("link_rtt_seconds", "Smoothed round trip to the member, on the path that packets use.", func(o *link.MemberStats) (float64, bool) {
		return o.RTT.Smoothed.Seconds(), o.RTT.Smoothed > 0
	})
	perLink("link_loss_ratio", "Share of the last UDP probes to the member that were not answered.", func(o *link.MemberStats) (float64, bool) {
		return o.RTT.Loss, o.RTT.Probes > 0
	})

	port("mux_connections", gauge, "Open connections of the cluster port.", []string{"protocol"}, func(m *member) []sample {
		s, all := m.cluster.Network.Mux.Metrics(), []sample(nil)
		for _, p := range mux.Protos() {
			all = append(all, value(string(p), s.Open[p]))
		}
		return all
	})
	port("mux_handshakes_total", counter, "Connections to the cluster port: accepted, served, or ended by a handshake that took too long, was not TLS or failed.", []string{"what"}, func(m *member) []sample {
		s, served := m.cluster.Network.Mux.Metrics(), uint64(0)
		for _, n := range s.Served {
			served += n
		}
		return list(value("accepted", s.Accepted), value("served", served), value("timeout", s.Timeouts), value("not_tls", s.NotTLS), value("failed", s.Failed))
	})
	port("mux_refused_total", counter, "Connections to the cluster port refused, by reason.", []string{"reason"}, func(m *member) []sample {
		s := m.cluster.Network.Mux.Metrics()
		return list(value("busy", s.RefusedBusy), value("untrusted", s.RefusedUntrusted), value("not_admitted", s.RefusedNotAdmitted),
			value("time", s.RefusedTime), value("not_served", s.RefusedNotServed), value("superseded", s.RefusedSuperseded))
	})
	port("mux_cut_total", counter, "Connections closed because the other side was removed or revoked.", nil, func(m *member) []sample { return one(float64(m.cluster.Network.Mux.Metrics().Cut)) })
	port("mux_dial_failed_total", counter, "Failed connections to other members.", nil, func(m *member) []sample { return one(float64(m.cluster.Network.Mux.Metrics().DialFailed)) })

	calls := func(name, kind, help string, f func(*rpc.ServerMetrics) float64) {
		port(name, kind, help, nil, func(m *member) []sample { s := m.cluster.Calls.Metrics(); return one(f(&s)) })
	}
	calls("rpc_calls_total", counter, "Calls by other members.", func(s *rpc.ServerMetrics) float64 { return float64(s.Calls) })
	calls("rpc_failed_calls_total", counter, "Calls by other members that ended in an error.", func(s *rpc.ServerMetrics) float64 { return float64(s.Failed) })
	calls("rpc_busy_calls_total", counter, "Calls by other members refused because there were too many.", func(s *rpc.ServerMetrics) float64 { return float64(s.Busy) })
	calls("rpc_calls_in_flight", gauge, "Calls by other members in progress.", func(s *rpc.ServerMetrics) float64 { return float64(s.InFlight) })
	port("certificate_expires_seconds", gauge, "Expiry of this member's certificate in seconds since 1970.", nil, func(m *member) []sample {
		return one(float64(m.cluster.Network.Mux.Self().NotAfter.Unix()))
	})
}

func list(all ...sample) []sample { return all }

func value[N int | uint64](label string, v N) sample {
	return sample{value: float64(v), labels: []string{label}}
}

// membersByStatus counts every status, including those with no members, because an alert needs the zero.
func membersByStatus(s *fsm.State) []sample {
	all := []sample{}
	for _, status := range []fsm.Status{fsm.StatusJoining, fsm.StatusUp, fsm.StatusSuspect, fsm.StatusDown} {
		n := 0
		for i := range s.Members {
			if s.StatusOf(s.Members[i].ID) == status {
				n++
			}
		}
		all = append(all, value(status.String(), n))
	}
	return all
}

func linkRefused(s link.Stats) []sample {
	return list(value("short", s.Short), value("version", s.Version), value("unknown_key", s.UnknownKey), value("expired", s.Expired),
		value("forged", s.Forged), value("replayed", s.Replayed), value("malformed", s.Malformed), value("incomplete", s.Incomplete))
}

// networkMetrics are the metrics of virtual networks. Their labels have a few fixed values: unknown devices cannot add any.
func networkMetrics(all *metrics) {
	add := all.add
	here := func(name, kind, help string, labels []string, read func(*controller.Stats) []sample) {
		add(name, kind, help, labels, func(m *member) []sample { s := m.networks.Stats(); return read(&s) })
	}

	add("networks", gauge, "Virtual networks.", nil, func(m *member) []sample {
		n, _ := m.cluster.View().State().Networks.Len()
		return one(float64(n))
	})
	add("network_gateways", gauge, "Gateways of all networks, by state.", []string{"state"}, func(m *member) []sample {
		states, all := map[string]int{}, m.networks.Admin().Gateways()
		for _, g := range all {
			states[g.State]++
		}
		up, back, down := states[admin.GatewayUp], states[admin.GatewayBack], states[admin.GatewayDown]
		dropping := states[admin.GatewayNotForwarding]
		return list(
			value("up", up), value("back", back), value("down", down), value("not_forwarding", dropping),
			value("unused", len(all)-up-back-down-dropping),
		)
	})
	add("network_devices", gauge, "Devices of all networks, by state.", []string{"state"}, func(m *member) []sample {
		var devices, authorized, waiting int
		for n := range m.cluster.View().State().Networks.Networks() {
			devices, authorized, waiting = devices+n.Devices, authorized+n.Authorized, waiting+n.Pending
		}
		return list(value("authorized", authorized), value("waiting", waiting), value("shut_out", devices-authorized-waiting))
	})
	add("network_log_total", counter, "Device events since the cluster began: first request (asked), waiting device removed to make room (evicted) or after a week (expired), "+
		"address assigned (assigned), no address left (exhausted).", []string{"what"}, func(m *member) []sample {
		c := m.cluster.View().State().Networks.Counters()
		return list(value("asked", c.Seen), value("evicted", c.Evicted), value("expired", c.Expired), value("assigned", c.Assigned), value("exhausted", c.Exhausted))
	})

	here("network_online_devices", gauge, "Authorized devices that ask this member for their configuration; counted once a minute.", nil, func(s *controller.Stats) []sample {
		return one(float64(s.Online))
	})
	here("network_requests_total", counter, "Requests for a network: answered with the configuration; refused because the device is not authorized (denied), the network does not exist (unknown) or has another controller (foreign); "+
		"or dropped because too many waited.", []string{"result"}, func(s *controller.Stats) []sample {
		return list(value("answered", s.Answered), value("denied", s.Denied), value("unknown", s.NotFound), value("foreign", s.Foreign), value("dropped", s.Dropped))
	})
	here("network_limited_devices_total", counter, "Requests of new devices that were not noted in the log, because too many new devices ask.", nil, func(s *controller.Stats) []sample {
		return one(float64(s.Unlogged))
	})
	here("network_pushes_total", counter, "Messages pushed to devices after a change: a new configuration, the loss of authorization (shut_out), or revocations of other devices.", []string{"what"}, func(s *controller.Stats) []sample {
		return list(value("configuration", s.Pushed), value("shut_out", s.ShutOut), value("revocations", s.Revoked))
	})
	add("network_push_reasons_total", counter, "Configurations and refusals pushed to devices, by reason. A push with several reasons counts for each; "+
		"retry counts the repetitions of pushes that a device has not confirmed.", []string{"reason"}, func(m *member) (all []sample) {
		for reason, n := range m.networks.PushReasons() {
			all = append(all, value(reason, n))
		}
		return all
	})
	here("network_push_seconds", histogram, "Time from the log entry of a change until it was pushed to a device.", nil, func(s *controller.Stats) []sample {
		d, buckets := &s.PushDelay, map[float64]uint64{}
		for i, n := range d.Within {
			buckets[controller.DelayBounds[i]] = n
		}
		return []sample{{value: d.Sum.Seconds(), count: d.Count, buckets: buckets}}
	})
	add("network_service_connections", gauge, "Connections of devices to services at this member.", nil, func(m *member) []sample {
		return one(float64(m.services.Stats().Connections))
	})
	add("network_service_targets", gauge, "Ports of services that this member forwards, by whether the target answers (up) or not (out).", []string{"state"}, func(m *member) []sample {
		s := m.forwards.Stats()
		return list(value("up", s.Targets-s.Out), value("out", s.Out))
	})
	add("network_service_forwards_total", counter, "Connections and UDP flows of devices to targets: begun (connected, flows), without a target that answers (failed), or refused because too many were open (full); and UDP packets without a target (lost).",
		[]string{"result"}, func(m *member) []sample {
			s := m.forwards.Stats()
			return list(value("connected", s.Accepted), value("flows", s.Begun), value("failed", s.Failed), value("full", s.Full), value("lost", s.Lost))
		})
	add("network_service_packets_total", counter, services.CounterHelp(), []string{"what"}, func(m *member) (list []sample) {
		for i, n := range m.services.Stats().Counters {
			list = append(list, value(services.CounterDefs[i].Name, n))
		}
		return list
	})
	add("network_dns_queries_total", counter, "DNS queries of devices: answered from the log (answered), for a name that does not exist (unknown), or for an external name without a resolver (refused); answered by a resolver (forwarded), or by none (failed); "+
		"dropped because a device sent too many (limited), or not understood (malformed).", []string{"result"}, func(m *member) []sample {
		c := m.names.Counters()
		return list(value("answered", c.Answered), value("unknown", c.NXDomain), value("refused", c.Refused), value("forwarded", c.Forwarded), value("failed", c.Failed), value("limited", c.Limited), value("malformed", c.Malformed))
	})
}

func tcpMetrics(all *metrics) {
	add := func(name, kind, help string, labels []string, read func(*tcprelay.Stats) []sample) {
		all.add(name, kind, help, labels, func(m *member) []sample {
			var s tcprelay.Stats
			if m.tcp != nil {
				s = m.tcp.Counters()
			}
			return read(&s)
		})
	}
	add("tcp_connections", gauge, "TCP connections of devices whose UDP is blocked.", nil, func(s *tcprelay.Stats) []sample {
		return one(float64(s.Connections))
	})
	add("tcp_connections_total", counter, "TCP connections: accepted, refused because there were too many (refused), or ended because no ZeroTier client uses them (invalid).",
		[]string{"result"}, func(s *tcprelay.Stats) []sample {
			return list(value("accepted", s.Accepted), value("refused", s.Refused), value("invalid", s.Invalid))
		})
	add("tcp_packets_total", counter, "Packets on TCP connections: received from devices, and of these passed to other roots of the planet (forwarded), dropped because they are for other addresses (foreign) "+
		"or because of tcp.packet_rate (limited); sent to devices, or dropped because of tcp.queue (full) or because the connection had ended (closed).",
		[]string{"what"}, func(s *tcprelay.Stats) []sample {
			return list(value("received", s.Received), value("forwarded", s.Forwarded), value("foreign", s.Foreign), value("limited", s.Limited),
				value("sent", s.Sent), value("full", s.Full), value("closed", s.Closed))
		})
}

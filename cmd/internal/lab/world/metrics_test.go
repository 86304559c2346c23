package world

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/vl1"
)

// Raft reports to a global sink of one of two libraries. If rootd listens to the other one, all these metrics vanish without an error.
// Each member that starts replaces the sink, so this world does not run in parallel with others.
func TestRaftMetricsAreServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(27 * 365 * 24 * time.Hour) // a synctest bubble starts in 2000, before the log's epoch
		w := newWorld(t, newEarth(t, 1), "alice", 0)
		defer w.stopAll()
		for range 3 {
			w.addMember(amsterdam)
		}
		w.settle()
		scrape := w.serveMetrics(w.hosts[(w.leader().host.number+1)%3])
		w.replaceLeader()
		w.commit(tooLargeForTheJournal())
		time.Sleep(time.Second) // some heartbeats
		page := scrape()
		for _, name := range []string{
			"apply", "commitTime", "peers", "state_candidate", "state_leader", "leader_dispatchLog", "fsm_applyBatch",
			"rpc_appendEntries", "rpc_processHeartbeat", "rpc_requestVote", "rpc_requestPreVote",
			"replication_heartbeat", "net_rpcDecode", "boltdb_storeLogs",
		} {
			if !regexp.MustCompile(`(?m)^rootd_raft_` + name + `[ {]`).Match(page) {
				t.Errorf("/metrics lacks rootd_raft_%s", name)
			}
		}
	})
}

// tooLargeForTheJournal returns a command that goes straight into raft.db.
func tooLargeForTheJournal() fsm.Changes {
	changes := make(fsm.Changes, fsm.MaxChanges)
	for i := range changes {
		changes[i] = fsm.Change{Address: vl1.Address(i + 1), HasKey: true}
	}
	return changes
}

// serveMetrics serves /metrics of a member, and returns a function that reads the page.
func (w *world) serveMetrics(h *host) (scrape func() []byte) {
	w.Helper()
	const port = 9100 // no setting has it by default
	m := h.running()
	listener, err := w.tcp.Host(h.v4).Listen(port)
	if err != nil {
		w.Fatal(err)
	}
	ctx, cancel := context.WithCancel(w.Context())
	w.closers = append(w.closers, cancel)
	w.ending.Go(func() { _ = m.ServeMetrics(ctx, listener) })
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return w.tcp.Host(h.v4).Dial(ctx, address)
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	return func() []byte {
		response, err := client.Get("http://" + netip.AddrPortFrom(h.v4, port).String() + "/metrics")
		if err != nil {
			w.Fatal(err)
		}
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		if err != nil {
			w.Fatal(err)
		}
		return page
	}
}

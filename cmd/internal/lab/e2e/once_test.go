package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/rig"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// keyed sends a request with an idempotency key to a member, and returns the status and the body. Paths below /v1 are those of the admin
// API, all others those of front ends.
func (f *fleet) keyed(t *testing.T, member int, key, call string) string {
	t.Helper()
	words, token := strings.SplitN(call+" ", " ", 3), ""
	transport := &http.Transport{DisableKeepAlives: true}
	if strings.HasPrefix(words[1], "/v1") {
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", f.Members[member].Socket())
		}
	} else {
		token = f.frontEnd(t, 0).token
	}
	address := "http://" + f.Members[member].UDP.String() + words[1]
	r, err := http.NewRequestWithContext(deadline(t), words[0], address, strings.NewReader(strings.TrimSpace(words[2])))
	if err != nil {
		return err.Error()
	}
	r.Header.Set("X-ZT1-Auth", token)
	r.Header.Set(admin.IdempotencyHeader, key)
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return err.Error()
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(answer.StatusCode, " ", string(body))
}

// TestOnceAndWhole checks idempotency keys and large changes on two members, of which the second does not vote.
func TestOnceAndWhole(t *testing.T) {
	if testing.Short() {
		t.Skip("starts two members")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd", "../../../rootctl")}
	f := newFleet(t, b.rootd(), func(m *procs.Member) { m.Args = append(m.Args, "-frontends-listen", m.UDP.String()) })
	if _, err := f.Admin(0).SetSetting(deadline(t), "voters", "1"); err != nil {
		t.Fatal(err)
	}
	t.Run("new member", f.keyCountsAtANewMember)
	t.Run("first answer", f.retriesGetTheFirstAnswer)
	t.Run("listed", func(t *testing.T) {
		list := b.ctl(t, f.Members[1], "changes", "--limit", "3")
		lines := strings.Split(strings.TrimSpace(list), "\n")
		if len(lines) != 4 || !strings.Contains(lines[1], "device 6677889900: removed") {
			t.Errorf("rootctl changes --limit 3:\n%s\nwant a header and three changes, the latest first", list)
		}
	})
	t.Run("side by side", f.attemptsSideBySide)
	t.Run("failing takeover", f.failingTakeoverIsNamed)
	t.Run("killed half way", f.killedDuringLargeChange)
}

// keyCountsAtANewMember repeats a request at the second member as soon as its socket exists. Its view is empty then, and has the lowest
// feature level.
func (f *fleet) keyCountsAtANewMember(t *testing.T) {
	const call = `POST /v1/networks {"set": ["name"], "name": "early"}`
	first := f.keyed(t, 0, "early", call)
	token, err := f.Admin(0).CreateToken(deadline(t), admin.TokenRequest{})
	if err != nil {
		t.Fatal(err)
	}
	m := procs.MemberTest(f.T, f.Rootd, "-name", "m2")
	f.Prepare[0](m)
	f.Members = append(f.Members, m)
	if err := errors.Join(rig.JoinWith(deadline(t), m, "m2", token.Text), m.Start()); err != nil {
		t.Fatal(err)
	}
	var again string
	eventually(t, "the new member gives a final answer", func() bool {
		again = f.keyed(t, 1, "early", call)
		return again[0] == '2' || again[0] == '4'
	})
	if again != first {
		t.Errorf("at the new member: %s, want the first answer: %s", again, first)
	}
	if err := m.WaitReady(deadline(t)); err != nil {
		t.Fatal(err)
	}
}

func (f *fleet) retriesGetTheFirstAnswer(t *testing.T) {
	id := f.frontEnd(t, 0).root + "000001"
	devices := `PATCH /v1/networks/devices {"network": "` + id + `", "devices": [{"address": "1122334455", "set": ["authorized"], "authorized": %v}]}`
	steps := []struct{ call, want string }{
		{"DELETE /v1/networks/" + id, "404"},
		{`POST /v1/networks {"id": "` + id + `", "set": ["name"], "name": "home"}`, "200"},
		{fmt.Sprintf(devices, true), "200"},
		{fmt.Sprintf(devices, false), "200"},
		{`POST /v1/tokens {}`, "200"},
		{`PUT /v1/settings/peer_expiry 48h`, "200"},
		{`PUT /v1/settings/peer_expiry 72h`, "200"},
		{`PATCH /v1/access {"rules": [{"address": "1122334455", "verdict": "deny"}]}`, "200"},
		{`POST /controller/network {"name": "front"}`, "200"},
		{`POST /controller/network/` + id + `/member/6677889900 {"authorized": true}`, "200"},
		{`DELETE /controller/network/` + id + `/member/6677889900`, "200"},
	}
	first := make([]string, len(steps))
	for i, s := range steps {
		if first[i] = f.keyed(t, i%2, fmt.Sprint("step-", i), s.call); !strings.HasPrefix(first[i], s.want) {
			t.Fatalf("%s: %s, want status %s", s.call, first[i], s.want)
		}
	}
	f.Members[1].Kill()
	startAndWait(t, f.Members[1])
	changes, err := f.Admin(0).Changes(deadline(t))
	if err != nil {
		t.Fatal(err)
	}
	contents := status(t, f.Members[0]).Cluster.Contents
	for i, s := range steps {
		if again := f.keyed(t, (i+1)%2, fmt.Sprint("step-", i), s.call); again != first[i] {
			t.Errorf("%s again at the other member:\n%s\nwant the first answer:\n%s", s.call, again, first[i])
		}
	}
	if got := f.keyed(t, 0, "step-2", fmt.Sprintf(devices, false)); !strings.HasPrefix(got, "422") {
		t.Errorf("a used key with another body: %s, want status 422", got)
	}
	later, err := f.Admin(0).Changes(deadline(t))
	if now := status(t, f.Members[0]).Cluster.Contents; err != nil || now != contents || len(later) != len(changes) {
		t.Errorf("the retries have changed something: contents %s, were %s; %d records, were %d; %v", now, contents, len(later), len(changes), err)
	}
	for _, name := range []string{"raft.db", "raft.journal"} {
		log, err := os.ReadFile(filepath.Join(f.Members[0].DataDir, "raft", name))
		if err != nil || strings.Contains(string(log), "rootd-join-") {
			t.Errorf("%s has the text of the token, or cannot be read: %v", name, err)
		}
	}
}

// attemptsSideBySide sends each request to both members at once. Each attempt chooses another ID or secret, and only one may count.
func (f *fleet) attemptsSideBySide(t *testing.T) {
	count := func() int {
		networks, err1 := f.Admin(0).Networks(deadline(t))
		tokens, err2 := f.Admin(0).Tokens(deadline(t))
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		return len(networks) + len(tokens)
	}
	before, calls := count(), []string{"POST /v1/networks {}", "POST /v1/tokens {}", "POST /controller/network {}"}
	const rounds = 12
	for round := range rounds {
		var answers [4]string
		var wg sync.WaitGroup
		for i := range answers {
			wg.Go(func() { answers[i] = f.keyed(t, i%2, fmt.Sprint("round-", round), calls[round%len(calls)]) })
		}
		wg.Wait()
		for _, a := range answers {
			if a != answers[0] || !strings.HasPrefix(a, "200") {
				t.Fatalf("%s: answers differ, or failed:\n%s", calls[round%len(calls)], strings.Join(answers[:], "\n"))
			}
		}
	}
	if made := count() - before; made != rounds {
		t.Errorf("%d networks and tokens were made, want %d", made, rounds)
	}
}

// failingTakeoverIsNamed gives a member two networks to take over. The one with a mistake stays away whole, and the status says why.
func (f *fleet) failingTakeoverIsNamed(t *testing.T) {
	m, root := f.Members[1], f.frontEnd(t, 0).root
	const device = `{"address": "%s", "set": ["addresses"], "addresses": ["10.0.0.1"]}`
	networks := fmt.Sprintf(`[{"id": "%[1]s0000b1", "devices": [%[2]s, %[3]s]}, {"id": "%[1]s0000b2", "devices": [%[2]s]}]`,
		root, fmt.Sprintf(device, "1122334455"), fmt.Sprintf(device, "6677889900"))
	m.Kill()
	if err := os.WriteFile(filepath.Join(m.DataDir, netadmin.FileNetworks), []byte(networks), 0o600); err != nil {
		t.Fatal(err)
	}
	startAndWait(t, m)
	eventually(t, "the status names the takeover", func() bool {
		problems := strings.Join(status(t, m).Problems, "\n")
		return strings.Contains(problems, "takeover") && strings.Contains(problems, "10.0.0.1")
	})
	for id, want := range map[string]string{"0000b1": "404", "0000b2": "200"} {
		if got := f.keyed(t, 0, "", "GET /v1/networks/"+root+id); !strings.HasPrefix(got, want) {
			t.Errorf("network %s: %s, want status %s", id, got, want)
		}
	}
}

// killedDuringLargeChange kills the member that sends a change of 100,000 devices as soon as the leader has some of its parts.
func (f *fleet) killedDuringLargeChange(t *testing.T) {
	const devices = 100_000
	n, err := f.Admin(0).CreateNetwork(deadline(t), &admin.Change{})
	if err != nil {
		t.Fatal(err)
	}
	q := &admin.DeviceChanges{Network: n.ID}
	for a := range vl1.Address(devices) {
		settings := admin.DeviceSettings{Authorized: true, Name: fmt.Sprintf("%060d", a)}
		q.Devices = append(q.Devices, admin.DeviceChange{Address: a + 1, Set: []string{"authorized", "name"}, DeviceSettings: settings})
	}
	authorized := func(id vl2.NetworkID) int {
		n, err := f.Admin(0).ShowNetwork(deadline(t), id)
		if err != nil || n.Authorized != 0 && n.Authorized != devices {
			t.Fatalf("network %+v, %v; want all devices or none", n, err)
		}
		return n.Authorized
	}
	began, ended := status(t, f.Members[0]).Raft.LastIndex, make(chan error, 1)
	go func() {
		_, err := f.Admin(1).ChangeDevices(t.Context(), q)
		ended <- err
	}()
	eventually(t, "parts have arrived", func() bool { return authorized(n.ID) > 0 || status(t, f.Members[0]).Raft.LastIndex > began+15 })
	f.Members[1].Kill()
	t.Logf("%d devices are authorized after the kill", authorized(n.ID))
	startAndWait(t, f.Members[1])
	err = <-ended // the client sends it again if the member is back in time
	if e, _ := errors.AsType[*admin.Error](err); err != nil && (e == nil || e.Outcome != admin.OutcomeUnknown) {
		t.Fatalf("the change ended with %v, want success or an unknown outcome", err)
	}
	if got := authorized(n.ID); err == nil && got != devices {
		t.Errorf("%d devices are authorized after a success, want %d", got, devices)
	}
}

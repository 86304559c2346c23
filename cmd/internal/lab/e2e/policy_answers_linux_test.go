package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	model "github.com/rootd/rootd/transport/vl2/policy/policytest"
	"github.com/rootd/rootd/transport/wait"
)

// compareAnswers asks explain, a test and the preview about one connection of each pair, and why about some. The model has the right
// answer, because the frames and connections of the clients were compared with it.
func (l *policyLab) compareAnswers(r *rand.Rand, c *model.Case) {
	n, err := l.api.ShowNetwork(l.Context(), l.id)
	l.must(err)
	devices := map[string]*admin.Device{}
	l.must(l.api.Devices(l.Context(), l.id, "", func(d *admin.Device) error {
		devices[d.Address.String()] = new(*d)
		return nil
	}))
	var tests []string
	for from, sender := range c.Devices {
		for to, receiver := range c.Devices {
			if from == to {
				continue
			}
			port := listenedPorts[r.IntN(len(listenedPorts))]
			source, destination := netip.AddrPortFrom(model.IPv4(from), 50_000), netip.AddrPortFrom(model.IPv4(to), port)
			want := c.Passes(&model.Packet{From: from, To: to, Source: source, Destination: destination, Kind: model.SYN})
			frame := fmt.Sprint("tcp/", port)
			sentence := fmt.Sprintf("%s reaches %s on %s", sender.Address, receiver.Address, frame)
			verdicts, err := n.ExplainRules(devices[sender.Address], devices[receiver.Address], []string{frame})
			l.must(err)
			if gains := l.previewGains(n, c.Text()+sentence); verdicts[0].Passes != want || gains == want {
				l.Errorf("%s: explain says %v, and the preview finds a gain by it: %t, want it open: %t",
					sentence, verdicts[0], gains, want)
			}
			if !want {
				sentence = strings.Replace(sentence, "reaches", "does not reach", 1)
			}
			tests = append(tests, fmt.Sprintf("%q", sentence))
			l.explained++
			if to == (from+1)%len(c.Devices) {
				l.compareWhy(&admin.WhyQuery{Network: l.id, From: sender.Address, To: receiver.Address, Protocol: frame}, want)
			}
		}
	}
	file := fmt.Sprintf("name = 'lab'\ntests = [%s]", strings.Join(tests, ", "))
	if _, err := l.api.ApplyNetwork(l.Context(), &admin.NetworkFile{File: []byte(file), DryRun: true}); err != nil {
		l.Error(err)
	}
}

func (l *policyLab) previewGains(n *admin.Network, text string) bool {
	change, err := n.ParseRulesOrPolicy([]byte(text))
	l.must(err)
	preview, err := l.api.PreviewChange(l.Context(), &admin.Proposal{Change: change})
	l.must(err)
	return slices.ContainsFunc(preview.Effects, func(e admin.Effect) bool { return e.Kind == "reach-gained" })
}

// compareWhy asks again while the answer is that it does not know, as on a busy machine.
func (l *policyLab) compareWhy(q *admin.WhyQuery, wantOpen bool) {
	var d *admin.Diagnosis
	testenv.Waiter{Limit: 30 * time.Second, Pause: time.Second}.Poll(func() bool {
		var err error
		d, err = l.api.Why(l.Context(), q)
		l.must(err)
		return d.Cause != admin.CauseUnknown
	})
	if d.OK != wantOpen || (d.Cause == admin.CauseRule) == wantOpen {
		l.Errorf("%+v: why says %q, want it open: %t", q, d.Finding, wantOpen)
	}
	l.diagnosed++
}

func (l *policyLab) connects(from, to int, port uint16, patience time.Duration) bool {
	ctx, cancel := context.WithTimeout(l.Context(), patience)
	defer cancel()
	conn, err := l.clients[from].Dial(ctx, "tcp", netip.AddrPortFrom(model.IPv4(to), port).String())
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// timeUntil begins a connection from the first client to port 22 of another every 100 ms. It returns the time until the first one is open,
// or until the first one begins that fails. They overlap, so that a slow round trip does not look like a missing right.
func (l *policyLab) timeUntil(to int, wantOpen bool) time.Duration {
	began, result := time.Now(), make(chan time.Duration, 1)
	var attempts sync.WaitGroup
	defer attempts.Wait()
	for len(result) == 0 && time.Since(began) < 30*time.Second {
		attempts.Go(func() {
			took := time.Since(began)
			if l.connects(0, to, 22, 2*time.Second) != wantOpen {
				return
			}
			if wantOpen {
				took = time.Since(began)
			}
			select {
			case result <- took:
			default:
			}
		})
		wait.For(l.Context(), 100*time.Millisecond)
	}
	if len(result) == 0 {
		return time.Since(began)
	}
	return <-result
}

// changeUnderTraffic gives and takes rights in a firm with 1,000 further devices, while the connections of a sentence that stays go on.
// The receiver of a new right sends nothing.
func (l *policyLab) changeUnderTraffic(addresses []string) {
	base := namedCase(addresses, model.Sentence{From: []string{"pc4"}, To: []string{"pc5"}})
	l.apply(0, base)
	var servers strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&servers, "[devices.ab%08d]\nname = 'server%[1]d'\nauthorized = true\nno_auto_assign = true\n", i)
	}
	firm := base.Text() + model.Firm(rand.New(rand.NewPCG(1, 0))) + "pc0 reaches admins on tcp/22\npc0 reaches pc1 and pc2 on tcp/9100\n"
	file := "name = 'lab'\npolicy = '''\n" + firm + "'''\n" + servers.String()
	_, err := l.api.ApplyNetwork(l.Context(), &admin.NetworkFile{File: []byte(file)})
	l.must(err)
	eventually(l.T, "the clients have the policy of the firm", func() bool {
		return l.connects(4, 5, 22, time.Second) && l.connects(0, 1, 9100, time.Second) && l.connects(0, 2, 9100, time.Second)
	})

	ctx, cancel := context.WithCancel(l.Context())
	var traffic sync.WaitGroup
	defer traffic.Wait()
	defer cancel()
	traffic.Go(func() {
		for wait.For(ctx, 50*time.Millisecond) {
			if !l.connects(4, 5, 22, 3*time.Second) {
				l.Error("a connection of a sentence that stays has failed")
			}
		}
	})
	tagOf := func(tags string) []string {
		return []string{"[devices." + addresses[1] + "]", "tags = [" + tags + "]"}
	}
	policyOf := func(more string) []string { return []string{"policy = '''", firm + more + "'''"} }
	for _, change := range []struct {
		what     string
		lines    []string
		to       int
		wantOpen bool
	}{
		{"a new tag of the receiver", tagOf("'role=admin'"), 1, true},
		{"the loss of that tag", tagOf(""), 1, false},
		{"a new sentence", policyOf("pc0 reaches pc2 on ssh\n"), 2, true},
		{"the loss of that sentence", policyOf(""), 2, false},
	} {
		began := time.Now()
		_, err := l.api.ApplyNetwork(l.Context(), &admin.NetworkFile{File: []byte("name = 'lab'\n" + strings.Join(change.lines, "\n"))})
		l.must(err)
		applied := time.Now()
		took := l.timeUntil(change.to, change.wantOpen)
		l.Logf("figure: %s is applied in %.1f s, and holds %.1f s later", change.what, applied.Sub(began).Seconds(), took.Seconds())
		if took > rightsHoldWithin {
			l.Errorf("%s holds only after %s", change.what, took)
		}
	}
}

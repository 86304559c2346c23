package swarm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/transport/wait"
)

// action is something that happens to a share of the clients at a time after the warm-up.
type action struct {
	at    time.Duration
	verb  string
	share float64
	sleep time.Duration // of the verb sleep

	endpoints []netip.AddrPort // of the verb fail
	command   string
}

// parseAction reads "TIME VERB SHARE", "TIME sleep SHARE DURATION", or "TIME fail ENDPOINTS COMMAND".
func parseAction(text string) (a action, err error) {
	w := strings.Fields(text)
	if len(w) < 3 {
		return a, fmt.Errorf("%q is not TIME ACTION SHARE", text)
	}
	if a.at, err = time.ParseDuration(w[0]); err != nil {
		return a, err
	}
	a.verb = w[1]
	if a.verb == "fail" && len(w) > 3 {
		_, a.command, _ = strings.Cut(text, w[2])
		a.endpoints, err = parseEndpoints(w[2])
		return a, err
	}
	if a.verb == "fail" {
		return a, fmt.Errorf("%q is not TIME fail IP:PORT,... COMMAND", text)
	}
	if a.share, err = strconv.ParseFloat(w[2], 64); err != nil || a.share < 0 || a.share > 1 {
		return a, fmt.Errorf("share %q is not between 0 and 1", w[2])
	}
	switch {
	case a.verb == "sleep" && len(w) == 4:
		a.sleep, err = time.ParseDuration(w[3])
		return a, err
	case slices.Contains([]string{"rebind", "roam", "storm"}, a.verb) && len(w) == 3:
		return a, nil
	}
	return a, fmt.Errorf("%q: want rebind SHARE, roam SHARE, storm SHARE or sleep SHARE DURATION", strings.Join(w[1:], " "))
}

// later runs one action of the script when it is due.
func (s *Swarm) later(ctx context.Context, a action) error {
	if !wait.For(ctx, a.at) {
		return nil
	}
	if a.verb == "fail" {
		return s.Fail(a.endpoints, func() error { return runShell(ctx, a.command) })
	}
	var err error
	r := rand.New(rand.NewPCG(s.cfg.seed, uint64(a.at)))
	s.eachShard(func(sh *shard) {
		for _, m := range sh.members {
			if r.Float64() < a.share && err == nil {
				err = sh.act(m, a)
			}
		}
	})
	return err
}

func runShell(ctx context.Context, command string) error {
	cmd := exec.CommandContext(ctx, "sh", "-c", command)
	cmd.WaitDelay = time.Second // a program that it has started again may keep the output open
	if output, err := cmd.CombinedOutput(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("-at: %s: %w: %s", strings.TrimSpace(command), err, output)
	}
	return nil
}

// act applies an action to one client. It is called with mu held.
func (s *shard) act(m *member, a action) error {
	switch a.verb {
	case "sleep":
		m.asleep = s.env.Now + a.sleep.Milliseconds()
	case "rebind":
		s.move(m)
	case "roam":
		m.settle(s.sources[m.source].deal())
		s.move(m)
	case "storm":
		m.opts.Planet = m.c.Planet()
		m.opts.Seed++
		c, err := client.New(m.opts)
		if err != nil {
			return err
		}
		s.retired = append(s.retired, m.c.Stats(s.env.Now))
		c.SetLabel(m.c.Label())
		m.c, m.rejoin = c, 0
		s.move(m)
		s.rearm(m)
	}
	return nil
}

// move gives a client new ports, by changing its sockets or resetting its NAT. Datagrams to the old ports are lost.
func (s *shard) move(m *member) {
	if m.nat != nil {
		m.nat.Forget()
		return
	}
	m.shift++
	s.place(m)
}

// place chooses the sockets of a client. Clients that have not moved share the same ones, which keeps batches large.
func (s *shard) place(m *member) {
	for k := range m.socks[:m.locals] {
		m.socks[k] = uint8((int(m.shift) + k) % len(s.conns))
	}
}

package rootctl

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

type controllers = admin.Controllers

// adopter is a fake rootd that knows one peer.
type adopter struct {
	admin.Source
	networks
	controllers
	root vl1.Identity
	peer vl1.Address
}

func (a *adopter) Controllers(context.Context) ([]admin.NetworkController, error) {
	return []admin.NetworkController{{Address: a.root.Address, Identity: a.root.String(), Root: true}}, nil
}

func (*adopter) Networks(context.Context) ([]admin.Network, error) { return nil, nil }

func (a *adopter) Peer(_ context.Context, address vl1.Address) (*admin.Peer, error) {
	if address != a.peer {
		return nil, admin.ErrNotFound
	}
	return &admin.Peer{Address: address}, nil
}

func TestAdoptWarnsOfOtherRoots(t *testing.T) {
	s := newOldServer(t)
	socket := filepath.Join(t.TempDir(), "s")
	l, err := admin.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		done <- admin.NewServer(&adopter{root: s.root, peer: 0x1122334455}, slog.New(slog.DiscardHandler)).Run(ctx, l)
	}()
	defer func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	check := func(situation, want string) {
		t.Helper()
		var out strings.Builder
		e := &env{stdin: strings.NewReader(""), stdout: &out, stderr: &out, getenv: func(string) string { return "" }, now: time.Now}
		code := run(ctx, e, []string{"--socket", socket, "network", "adopt", s.home, "--dry-run"})
		if first, _, _ := strings.Cut(out.String(), "\n"); code != exitOK || !strings.Contains(first, want) {
			t.Errorf("%s: exit code %d, want %q in the first line:\n%s", situation, code, want, &out)
		}
	}
	network := "one/controller.d/network/" + s.root.Address.String() + "000001"
	s.write(network+".json", `{}`, 0o600)
	check("a planet of other roots", "planet names other roots")
	s.write(network+"/member/1122334455.json", `{"authorized":true}`, 0o600)
	check("the root knows all devices", "DEVICES")
	s.write(network+"/member/1122334466.json", `{"authorized":true}`, 0o600)
	check("an unknown device", "does not know 1 of 2 devices")
	s.writeWorld("dist/planet", vl1.WorldPlanet, 7, 1)
	check("a planet of this root", "DEVICES")
}

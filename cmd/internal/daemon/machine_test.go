package daemon

import (
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/problem"
)

func hasKind(all []problem.Problem, kind *problem.Kind) bool {
	return slices.ContainsFunc(all, func(p problem.Problem) bool { return p.Is(kind) })
}

func TestProblemsOfTheMachine(t *testing.T) {
	here, elsewhere := netip.MustParseAddrPort("127.0.0.1:9993"), netip.MustParseAddrPort("203.0.113.77:9993")
	directory := t.TempDir()
	file := filepath.Join(directory, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	withStore := func(store string) []problem.Problem {
		c := DefaultConfig()
		c.Backup.Store = store
		return c.machineProblems()
	}
	hadAddress := func(has netip.Addr) []problem.Problem {
		record := &datadir.Addresses{Local: []netip.Addr{elsewhere.Addr()}}
		return lostAddresses(&datadir.Dir{}, record, []netip.AddrPort{elsewhere}, datadir.Interfaces{All: []netip.Addr{has}})
	}
	m := &member{log: slog.New(slog.DiscardHandler)}
	_, withExpress := m.expressState()
	m.withoutExpress(errors.New("the kernel refuses the program"))
	_, withoutExpress := m.expressState()

	type outcomes struct{ well, ill []problem.Problem }
	cases := map[*problem.Kind]outcomes{
		problem.ListenAddressMissing:      {missingAddresses([]netip.AddrPort{here}), missingAddresses([]netip.AddrPort{elsewhere})},
		problem.AddressLost:               {hadAddress(elsewhere.Addr()), hadAddress(here.Addr())},
		problem.ConfiguredStoreUnwritable: {withStore(directory), withStore(filepath.Join(file, "store"))},
		problem.ExpressFailing:            {withExpress, withoutExpress},
	}
	if runtime.GOOS == "linux" { // even root gets no more than 1 GiB
		cases[problem.BuffersSmall] = outcomes{
			bufferProblems(&UDPConfig{ReceiveBuffer: 8 << 10, SendBuffer: 8 << 10}), bufferProblems(&UDPConfig{ReceiveBuffer: 1<<31 - 1}),
		}
	}
	for kind, c := range cases {
		if hasKind(c.well, kind) || !hasKind(c.ill, kind) {
			t.Errorf("%s: without the cause %q, and with it %q", kind.Code, c.well, c.ill)
		}
	}
}

func TestProblemsOfThePlanet(t *testing.T) {
	published := &fsm.State{Planet: new(fsm.Planet)}
	for name, c := range map[string]struct {
		state *fsm.State
		dir   *datadir.Dir
		want  []*problem.Kind
	}{
		"a member that has joined":     {published, &datadir.Dir{}, nil},
		"no planet":                    {&fsm.State{}, &datadir.Dir{}, []*problem.Kind{problem.PlanetMissing}},
		"a first member without a key": {published, &datadir.Dir{Created: true}, []*problem.Kind{problem.PlanetKeyMissing}},
	} {
		if got := planetProblems(c.state, c.dir); !slices.EqualFunc(got, c.want, problem.Problem.Is) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

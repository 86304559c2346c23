package faultlab

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// machines carries out faults with real processes. It implements [faults.Machines].
type machines struct{ lab *lab }

func (ms machines) Kill(members ...*faults.Member) (err error) {
	for _, m := range members {
		err = errors.Join(err, ms.lab.member(m.Name).machine.Signal(syscall.SIGKILL))
	}
	for _, m := range members {
		ms.lab.member(m.Name).process.Kill()
	}
	return err
}

func (ms machines) Stop(m *faults.Member) error {
	return ms.lab.member(m.Name).process.Stop(time.Minute)
}

func (ms machines) Start(m *faults.Member) error { return ms.lab.startMember(ms.lab.member(m.Name)) }

func (ms machines) Freeze(m *faults.Member, frozen bool) error {
	signal := syscall.SIGCONT
	if frozen {
		signal = syscall.SIGSTOP
	}
	return ms.lab.member(m.Name).machine.Signal(signal)
}

// Upgrade uses rootctl restart, which takes the turns of an upgrade with the same program.
func (ms machines) Upgrade(ctx context.Context, m *faults.Member) error {
	_, err := ms.lab.operate(ctx, ms.lab.member(m.Name), "restart", "--only", m.Cluster, "--settle", "2s", "--force", "--yes")
	return err
}

func (ms machines) ReplaceEndpoint(ctx context.Context, of *faults.Member) error {
	l, m := ms.lab, ms.lab.member(of.Name)
	m.endpoint, m.spare = m.spare, m.endpoint
	if err := l.configure(m); err != nil {
		return err
	}
	if _, err := m.machine.Run(ctx, "", l.rootd, "-config", m.dir+".toml", "-reload"); err != nil {
		return err
	}
	return faults.Retry(ctx, 3*time.Minute, l.planetIsComplete)
}

func (ms machines) Renumber(ctx context.Context, machine string) error {
	if m := ms.lab.member(machine); m != nil {
		return m.site.Renumber(ctx)
	}
	return ms.lab.device(machine).home.Router.Renumber(ctx)
}

func (ms machines) Move(ctx context.Context, d *faults.Device) error {
	return ms.lab.device(d.Name).home.Move(ctx)
}

func (ms machines) Suspend(ctx context.Context, d *faults.Device, asleep bool) error {
	process := ms.lab.device(d.Name).process
	if !asleep {
		return process.Signal(syscall.SIGCONT)
	}
	// The kernel of a machine that sleeps stops, too. This one goes on, so it must have no TCP segment left to repeat.
	const lastSegments = 300 * time.Millisecond
	return errors.Join(process.Signal(syscall.SIGSTOP), faults.Sleep(ctx, lastSegments))
}

func (ms machines) StopClient(d *faults.Device) {
	_ = ms.lab.device(d.Name).process.Stop(5 * time.Second) // a client that hangs is killed, which stops it too
}

func (ms machines) StartClient(d *faults.Device) error {
	return ms.lab.startClient(ms.lab.device(d.Name))
}

func (ms machines) SetAccess(ctx context.Context, d *faults.Device, out bool) error {
	verb := "authorize"
	if out {
		verb = "deauthorize"
	}
	return ms.lab.authorize(ctx, ms.lab.device(d.Name), verb)
}

func (ms machines) AwaitWhole(ctx context.Context) error { return ms.lab.awaitWhole(ctx) }

func (ms machines) Reports(ctx context.Context) []string { return ms.lab.reports(ctx) }

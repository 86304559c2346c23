package procs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Member is a rootd on loopback that can be stopped and restarted with the same data directory and ports.
type Member struct {
	Binary  string
	DataDir string
	UDP     netip.AddrPort // for clients
	HTTP    netip.AddrPort // metrics and health
	Cluster netip.AddrPort // for other members
	Proxy   netip.AddrPort // where other members reach Cluster; zero: directly
	TCP     string         // for clients without UDP; "": no flag, because the first release has none
	Args    []string       // further flags, which override the others
	Env     []string       // "KEY=value"; it inherits no variable of rootd
	Tee     io.Writer      // receives a copy of the output; may be nil

	proc *Process
}

// ErrRunning is returned by [Member.Start] if the member is running.
var ErrRunning = errors.New("the member is running already")

// NewMember returns a member with free ports on 127.0.0.1. It does not start it.
func NewMember(binary, dataDir string) (*Member, error) {
	return NewMemberAt(binary, dataDir, netip.AddrFrom4([4]byte{127, 0, 0, 1}))
}

// NewMemberAt is NewMember with another loopback address.
func NewMemberAt(binary, dataDir string, host netip.Addr) (*Member, error) {
	var ports []netip.AddrPort
	for len(ports) < 3 {
		p, err := FreePort(host)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(ports, p) {
			ports = append(ports, p)
		}
	}
	return &Member{
		Binary: binary, DataDir: dataDir, UDP: ports[0], HTTP: ports[1], Cluster: ports[2],
		TCP: "off", // its default port is the same for all members
	}, nil
}

// Start starts the member without waiting: see [Member.WaitReady].
func (m *Member) Start() error {
	if m.Running() {
		return ErrRunning
	}
	p, err := Start(Command{Path: m.Binary, Args: m.Flags(), Env: append(withoutSettings(), m.Env...), Tee: m.Tee})
	if err != nil {
		return err
	}
	m.proc = p
	return nil
}

// Flags returns the arguments with which the member starts.
func (m *Member) Flags() []string {
	args := []string{
		"-data-dir", m.DataDir,
		"-listen", m.UDP.String(),
		"-endpoints", m.UDP.String(),
		"-http-listen", m.HTTP.String(),
		"-cluster-listen", m.Cluster.String(),
		"-peers-drain-at-stop", "0s",
	}
	if m.TCP != "" {
		args = append(args, "-tcp-listen", m.TCP)
	}
	if m.Proxy.IsValid() {
		args = append(args, "-cluster-address", m.Proxy.String())
	}
	return append(args, m.Args...)
}

// withoutSettings empties the inherited variables of rootd. The member of a drill must not get the store or the token of the real one.
func withoutSettings() (env []string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "ROOTD_") {
			env = append(env, name+"=")
		}
	}
	return env
}

// Running reports whether the process is running.
func (m *Member) Running() bool {
	if m.proc == nil {
		return false
	}
	select {
	case <-m.proc.Done():
		return false
	default:
		return true
	}
}

// Process returns the last process, or nil before the first start.
func (m *Member) Process() *Process { return m.proc }

// WaitReady waits until the member is ready.
func (m *Member) WaitReady(ctx context.Context) error {
	if m.proc == nil {
		return fmt.Errorf("%s: not started", m.Binary)
	}
	return m.proc.WaitReady(ctx, m.URL("/readyz"))
}

// Join makes the member part of a cluster, with the token of another member. It does not start it.
func (m *Member) Join(ctx context.Context, rootctl, name, token string) error {
	cmd := exec.CommandContext(ctx, rootctl, "join", "-", "--data-dir", m.DataDir, "--name", name,
		"--address", cmp.Or(m.Proxy, m.Cluster).String(), "--endpoint", m.UDP.String(), "--yes", "--wait", "0")
	cmd.Stdin = strings.NewReader(token)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s joins: %w\n%s", name, err, out)
	}
	return nil
}

// URL returns the URL of a page of the member's HTTP listener.
func (m *Member) URL(path string) string { return "http://" + m.HTTP.String() + path }

// Socket returns the path of the admin socket.
func (m *Member) Socket() string { return filepath.Join(m.DataDir, "admin.sock") }

// Kill kills the member, like a power failure. It does nothing if the member is not running.
func (m *Member) Kill() {
	if m.proc != nil {
		m.proc.Kill()
	}
}

// Stop stops the member like an operator: see [Process.Stop].
func (m *Member) Stop(grace time.Duration) error {
	if m.proc == nil {
		return nil
	}
	return m.proc.Stop(grace)
}

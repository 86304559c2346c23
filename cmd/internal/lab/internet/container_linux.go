package internet

import (
	"context"
	"fmt"
	"os"

	"github.com/rootd/rootd/cmd/internal/host/procs"
)

// NewContainer returns a machine that also has its own mounts and host name, and if asked its own process IDs. These apply to
// [Machine.Command] and [Machine.Start]; the other methods use only its network.
//
// With its own process IDs, [Machine.Close] ends all of its processes. But a signal to the process of a command does not reach the program.
func NewContainer(ctx context.Context, name string, ownProcesses bool) (*Machine, error) {
	namespaces := []string{"--net", "--mount", "--uts"}
	if ownProcesses {
		namespaces = append(namespaces, "--pid", "--fork", "--kill-child", "--mount-proc")
	}
	const script = `hostname "$0"; ip link set lo up; echo ready; exec sleep infinity`
	holder, err := procs.Start(procs.Command{Path: "unshare", Args: append(namespaces, "sh", "-ec", script, name)})
	if err != nil {
		return nil, err
	}
	m := &Machine{Name: name, holder: holder, enter: []string{fmt.Sprint("--target=", holder.PID()), "--mount", "--uts"}}
	if ownProcesses {
		m.enter = append(m.enter, fmt.Sprintf("--pid=/proc/%d/ns/pid_for_children", holder.PID()))
	}
	if err = holder.WaitOutput(ctx, "ready"); err == nil {
		m.namespace, err = os.Open(fmt.Sprintf("/proc/%d/ns/net", holder.PID()))
	}
	if err != nil {
		holder.Kill()
		return nil, fmt.Errorf("create the container %s: %w", name, err)
	}
	return m, nil
}

// File returns the path by which this process reaches a file of a container.
func (m *Machine) File(name string) string {
	return fmt.Sprintf("/proc/%d/root%s", m.holder.PID(), name)
}

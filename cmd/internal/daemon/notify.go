package daemon

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
	"github.com/rootd/rootd/transport/wait"
)

// notifier reports to the service manager. Without one (no NOTIFY_SOCKET) it does nothing.
type notifier struct {
	send     func(state string) error
	watchdog time.Duration // the manager restarts a service that is silent for this long; 0: never
}

// notReady is the prefix of the status until the cluster has confirmed the start. scripts/package/postinstall.sh waits until it is gone.
const notReady = "not ready: "

// newNotifier finds the service manager in the environment. It accepts only the first process, so others send by way of that one.
func newNotifier(process *handover.Process) (*notifier, error) {
	interval, err := daemon.SdWatchdogEnabled(false)
	switch {
	case err != nil:
		return nil, fmt.Errorf("read WATCHDOG_USEC: %w", err)
	case os.Getenv("NOTIFY_SOCKET") == "":
		return &notifier{}, nil
	case process != nil && process.Supervised():
		return &notifier{watchdog: interval, send: process.Notify}, nil
	}
	return &notifier{watchdog: interval, send: notifyManager}, nil
}

func notifyManager(state string) error {
	if _, err := daemon.SdNotify(false, state); err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	return nil
}

// waiting reports that the service runs and waits for an operator. systemctl start returns then, and systemctl status shows why.
func (n *notifier) waiting(why string) error {
	if n.send == nil {
		return nil
	}
	return n.send(daemon.SdNotifyReady + "\n" + daemon.SdNotifyWatchdog + "\nSTATUS=" + notReady + why)
}

// stopping reports that the service is about to end.
func (n *notifier) stopping() error {
	if n.send == nil {
		return nil
	}
	return n.send(daemon.SdNotifyStopping)
}

// stillStopping reports the progress of a stop, and asks for more time than TimeoutStopSec.
func (n *notifier) stillStopping(status string, more time.Duration) error {
	if n.send == nil {
		return nil
	}
	return n.send(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\nSTATUS=%s", more.Microseconds(), status))
}

const (
	readyWithin = 5 * time.Second
	statusEvery = 5 * time.Second // between checks of the status
)

// run reports the start of the service, and then its status, until ctx ends. It first waits until the cluster has confirmed the start, so
// that the next commands find a ready member. Without a quorum it waits only briefly, because the member serves anyway.
func (n *notifier) run(ctx context.Context, confirmed <-chan struct{}, status func() string) error {
	if n.send == nil {
		return nil
	}
	select {
	case <-confirmed:
	case <-time.After(readyWithin):
	case <-ctx.Done():
		return nil
	}
	current := func() string {
		select {
		case <-confirmed:
			return status()
		default:
			return notReady + status()
		}
	}
	reported := current()
	if err := n.send(daemon.SdNotifyReady + "\nSTATUS=" + reported); err != nil {
		return err
	}
	for wait.For(ctx, statusEvery) {
		if now := current(); now != reported {
			if err := n.send("STATUS=" + now); err != nil {
				return err
			}
			reported = now
		}
	}
	return nil
}

// keepAlive reports that the service is alive, as long as check returns, until ctx ends. The check must not need the disk: rootd serves
// without it.
func (n *notifier) keepAlive(ctx context.Context, check func()) error {
	if n.send == nil || n.watchdog <= 0 {
		return nil
	}
	for wait.For(ctx, n.watchdog/3) {
		check()
		if err := n.send(daemon.SdNotifyWatchdog); err != nil {
			return err
		}
	}
	return nil
}

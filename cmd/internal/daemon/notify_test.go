package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestNotifySocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "30000000")
	t.Setenv("WATCHDOG_PID", "")

	n, err := newNotifier(nil)
	if err != nil {
		t.Fatal(err)
	}
	confirmed := make(chan struct{})
	close(confirmed)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	for _, step := range []struct {
		do   func() error
		want string
	}{
		{func() error { return n.waiting("no log") }, "READY=1\nWATCHDOG=1\nSTATUS=not ready: no log"},
		{func() error { return n.run(ctx, confirmed, func() string { return "no leader" }) }, "READY=1\nSTATUS=no leader"},
		{n.stopping, "STOPPING=1"},
	} {
		if err := step.do(); err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, 256)
		if err := conn.SetReadDeadline(time.Now().Add(5 * time.Second)); err != nil {
			t.Fatal(err)
		}
		m, err := conn.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(buf[:m]); got != step.want {
			t.Errorf("sent %q, want %q", got, step.want)
		}
	}
}

func TestNoServiceManager(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	n, err := newNotifier(nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(n.waiting("x"), n.run(t.Context(), nil, nil), n.keepAlive(t.Context(), nil), n.stopping()); err != nil {
		t.Error(err)
	}
}

func TestNotifyBadWatchdog(t *testing.T) {
	t.Setenv("WATCHDOG_USEC", "soon")
	if _, err := newNotifier(nil); err == nil || !strings.Contains(err.Error(), "WATCHDOG_USEC") {
		t.Errorf("error %v does not name WATCHDOG_USEC", err)
	}
}

// TestStatusAndWatchdog: the service manager gets each new status once. The watchdog pings stop when the service hangs.
func TestStatusAndWatchdog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []string
		n := &notifier{watchdog: 30 * time.Second, send: func(s string) error { sent = append(sent, s); return nil }}
		ctx, cancel := context.WithTimeout(t.Context(), 95*time.Second)
		defer cancel()
		began := time.Now()
		confirmed := make(chan struct{})
		time.AfterFunc(time.Minute+time.Second, func() { close(confirmed) })
		if err := n.run(ctx, confirmed, func() string { return fmt.Sprint(int(time.Since(began).Minutes())) }); err != nil {
			t.Error(err)
		}
		if want := []string{"READY=1\nSTATUS=not ready: 0", "STATUS=not ready: 1", "STATUS=1"}; !slices.Equal(sent, want) {
			t.Errorf("sent %q, want %q", sent, want)
		}
		sent = nil
		ctx, cancel = context.WithTimeout(t.Context(), 95*time.Second)
		defer cancel()
		began = time.Now()
		if err := n.keepAlive(ctx, func() {
			if time.Since(began) > 45*time.Second {
				<-ctx.Done()
			}
		}); err != nil {
			t.Error(err)
		}
		if len(sent) != 5 { // the last one is sent when the service resumes
			t.Errorf("%d watchdog pings, want 5", len(sent))
		}
	})
}

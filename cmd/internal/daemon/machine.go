package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/config"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/udp"
	"github.com/rootd/rootd/transport/wait"
)

// machineWarnings returns the settings that this machine cannot satisfy, each with its fix. rootd runs anyway, but not as it was
// configured.
func (c *Config) machineWarnings() []string {
	return problem.Texts(slices.Concat(missingAddresses(c.Listen), c.machineProblems()))
}

// machineProblems returns those of these settings that are checked only at the start.
func (c *Config) machineProblems() []problem.Problem {
	all := bufferProblems(&c.UDP)
	if machine, err := datadir.ReadInterfaces(); err == nil {
		for _, text := range machine.Warnings(c.Endpoints) {
			all = append(all, problem.EndpointUnsuitable.New("", text))
		}
	}
	return append(all, problem.ConfiguredStoreUnwritable.If("", c.Backup.unwritable())...)
}

// missingAddresses names the addresses that no interface of this machine has now.
func missingAddresses(listen []netip.AddrPort) (missing []problem.Problem) {
	for _, at := range listen {
		if at.Addr().IsUnspecified() {
			continue
		}
		s, err := udp.Listen(netip.AddrPortFrom(at.Addr(), 0), udp.Options{})
		if err == nil {
			_ = s.Close()
		} else if errors.Is(err, syscall.EADDRNOTAVAIL) {
			missing = append(missing, problem.ListenAddressMissing.Newf(at.String(),
				"listen address %s: no interface has it. rootd serves there as soon as one does; behind a NAT, listen on 0.0.0.0", at))
		}
	}
	return missing
}

// addressesEvery is the time between two checks of the interfaces.
const addressesEvery = 2 * time.Second

// watchAddresses logs when addresses of the configuration are missing, and when they are back.
func watchAddresses(ctx context.Context, listen []netip.AddrPort, log *slog.Logger) error {
	logged := problem.Texts(missingAddresses(listen)) // the start has logged them
	for wait.Tick(ctx, addressesEvery) {
		now := problem.Texts(missingAddresses(listen))
		if slices.Equal(now, logged) {
			continue
		}
		for _, m := range now {
			log.Warn("configuration", "reason", m)
		}
		if len(now) == 0 {
			log.Info("all listen addresses are available")
		}
		logged = now
	}
	return nil
}

// bufferProblems names the socket buffers that the kernel makes smaller than configured.
func bufferProblems(c *UDPConfig) (ws []problem.Problem) {
	if runtime.GOOS != "linux" {
		return nil // other systems do not report what they grant
	}
	s, err := udp.Listen(netip.MustParseAddrPort("127.0.0.1:0"), udp.Options{RecvBuffer: int(c.ReceiveBuffer), SendBuffer: int(c.SendBuffer)})
	if err != nil {
		return nil // the start reports what is wrong with sockets
	}
	defer s.Close()
	const doubled = 2 // Linux counts its own bookkeeping
	for _, b := range []struct {
		key, sysctl string
		want        config.Bytes
		got         int
	}{
		{"udp.receive_buffer", "net.core.rmem_max", c.ReceiveBuffer, s.Stats().RecvBuffer / doubled},
		{"udp.send_buffer", "net.core.wmem_max", c.SendBuffer, s.Stats().SendBuffer / doubled},
	} {
		if b.got < int(b.want) {
			ws = append(ws, problem.BuffersSmall.Newf(b.key, "%s is %s, but the kernel grants only %s, and packets are lost in bursts: "+
				"run sudo sysctl -w %s=%d, on the host if rootd is in a container; the sysctl.conf of the release sets it at each boot",
				b.key, b.want, config.Bytes(b.got), b.sysctl, b.want))
		}
	}
	return ws
}

// unwritable explains why backups cannot go to the directory that is configured, "" if they can.
func (c *BackupConfig) unwritable() string {
	if c.Store == "" || strings.HasPrefix(c.Store, s3Scheme) {
		return ""
	}
	if err := datadir.CheckWritable(c.Store); err != nil {
		return "backup.store: " + datadir.Describe(err)
	}
	return ""
}

package cluster

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

const fileDevices = 100_000

// apply gives a lone member many new devices with rootctl: as a network's file, and for comparison as a table.
func (s *session) apply(ctx context.Context) error {
	file := bytes.NewBufferString("name = 'bench'\nroutes = ['10.0.0.0/8']\n")
	table := bytes.NewBufferString("address,name,authorized,ips\n")
	ip := netip.MustParseAddr("10.2.0.0")
	for i := range fileDevices {
		ip = ip.Next()
		fmt.Fprintf(file, "[devices.%s]\nname = 'd%d'\nauthorized = true\naddresses = ['%s']\n", vl1.Address(i+1), i, ip)
		fmt.Fprintf(table, "%s,d%d,true,%s\n", vl1.Address(i+1), i, ip)
	}
	filePath, tablePath := filepath.Join(s.dir, "bench.toml"), filepath.Join(s.dir, "bench.csv")
	for path, content := range map[string]*bytes.Buffer{filePath: file, tablePath: table} {
		if err := os.WriteFile(path, content.Bytes(), 0o600); err != nil {
			return err
		}
	}
	return inTurns(s.rounds, s.builds, func(b build) error {
		if err := s.addDevices(ctx, b, "network apply", "network", "apply", filePath); err != nil {
			return err
		}
		return s.addDevices(ctx, b, "network import", "network", "device", "import", "bench", tablePath)
	})
}

func (s *session) addDevices(ctx context.Context, b build, name string, args ...string) error {
	r := &rootd{build: b}
	defer r.stop()
	if err := r.start(ctx, s.dir, 1); err != nil {
		return err
	}
	began := time.Now()
	rootctl := exec.CommandContext(ctx, b.program("rootctl"), append(args, "--yes", "--data-dir", r.members[0].DataDir)...)
	rootctl.Stderr = s.progress
	if err := rootctl.Run(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	took := time.Since(began)
	used, err := usageOf(r.pids()[0])
	if err != nil {
		return err
	}
	n, err := r.admin.ShowNetwork(ctx, r.network)
	if err != nil {
		return err
	}
	if n.Authorized != fileDevices {
		return fmt.Errorf("after %s, the network has %d devices, not %d", name, n.Authorized, fileDevices)
	}
	s.table.add(figure{name: name + ": s"}, b.name, took.Seconds())
	s.table.add(figure{name: name + ": CPU of the member, s"}, b.name, used.cpu.Seconds())
	s.table.add(figure{name: name + ": its peak memory, MiB"}, b.name, used.peakMiB)
	return nil
}

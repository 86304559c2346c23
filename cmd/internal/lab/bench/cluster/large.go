package cluster

import (
	"context"
	"fmt"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
)

// large compares changes in a network of 100,000 devices with those in a small one, and with puts into etcd. Both networks have a policy
// and DNS names, for which a new name is checked against the others.
func (s *session) large(ctx context.Context) error {
	var subjects []writeSubject
	for _, size := range []struct {
		subject string
		devices int
	}{{this, fileDevices}, {"100 devices", 100}} {
		r := &rootd{build: build{size.subject, s.builds[0].dir}}
		defer r.stop()
		if err := r.start(ctx, s.dir, members); err != nil {
			return fmt.Errorf("start %s: %w", r.dir, err)
		}
		if err := r.fill(ctx, size.devices); err != nil {
			return fmt.Errorf("add %d devices: %w", size.devices, err)
		}
		renames, err := r.renames(ctx, s.tool("rootswarm"))
		if err != nil {
			return err
		}
		online := renames[len(renames)-1]
		subjects = append(subjects, writeSubject{online.cluster, online.name, []string{inLargeNetwork}})
	}
	return s.compareWrites(ctx, subjects, inLargeNetwork)
}

// fill gives the network named devices, a policy and a DNS service.
func (r *rootd) fill(ctx context.Context, devices int) error {
	table := []byte("address,name\n")
	for i := range devices {
		table = fmt.Appendf(table, "%s,pc-%d\n", vl1.Address(i+1)*0x9e3779b1%(1<<39), i)
	}
	if _, err := r.admin.ImportDevices(ctx, &admin.DeviceImport{Network: r.network, File: table}); err != nil {
		return err
	}
	c := &admin.Change{ID: r.network}
	c.Policy = "everybody reaches pc-0 on tcp/445\neverybody reaches service=dns\n"
	c.Services = []admin.NetworkService{{Name: "dns", DNS: true}}
	c.Mark(&c.Policy, &c.Services)
	_, err := r.admin.ChangeNetwork(ctx, c)
	return err
}

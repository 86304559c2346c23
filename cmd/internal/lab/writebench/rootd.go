package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// rootd is a cluster of three voters with one network.
type rootd struct {
	members []*procs.Member
	admin   *admin.Client  // of the first member
	writers []*http.Client // by member
	network vl2.NetworkID
}

func (r *rootd) start(ctx context.Context, bin, dir string) error {
	for i := range members {
		if err := r.addMember(ctx, bin, dir, i); err != nil {
			return err
		}
	}
	allVote := func() bool {
		list, err := r.admin.Members(ctx)
		return err == nil && !slices.ContainsFunc(list.Members, func(m admin.Member) bool {
			return m.Role != admin.RoleVoter && m.Role != admin.RoleLeader
		})
	}
	if !wait.Until(ctx, 200*time.Millisecond, allVote) {
		return fmt.Errorf("wait for three voters: %w", ctx.Err())
	}
	network, err := r.admin.CreateNetwork(ctx, &admin.Change{Set: []string{"name"}, NetworkSettings: admin.NetworkSettings{Name: "bench"}})
	if err != nil {
		return err
	}
	r.network = network.ID
	if _, err := r.admin.ChangeDevices(ctx, &admin.DeviceChanges{Network: r.network, Devices: joinedDevices()}); err != nil {
		return err
	}
	// Members restart Raft once they have measured their round trips, and the leader hands over for that.
	const retimedAfter = 35 * time.Second
	wait.For(ctx, retimedAfter)
	return ctx.Err()
}

func (r *rootd) addMember(ctx context.Context, bin, dir string, i int) error {
	name := fmt.Sprintf("m%d", i+1)
	m, err := procs.NewMember(filepath.Join(bin, "rootd"), filepath.Join(dir, name))
	if err != nil {
		return err
	}
	m.Args = []string{"-name", name}
	r.members = append(r.members, m)
	r.writers = append(r.writers, &http.Client{Transport: &http.Transport{
		DialContext: dialUnix(m.Socket()), MaxIdleConnsPerHost: manyWriters, DisableCompression: true,
	}})
	if i == 0 {
		r.admin = admin.NewClient(m.Socket())
	} else {
		token, err := r.admin.CreateToken(ctx, admin.TokenRequest{})
		if err != nil {
			return err
		}
		if err := m.Join(ctx, filepath.Join(bin, "rootctl"), name, token.Text); err != nil {
			return err
		}
	}
	if err := m.Start(); err != nil {
		return err
	}
	return m.WaitReady(ctx)
}

func (r *rootd) stop() {
	for _, m := range r.members {
		m.Kill()
	}
}

func (r *rootd) pids() (pids []int) {
	for _, m := range r.members {
		pids = append(pids, m.Process().PID())
	}
	return pids
}

func (r *rootd) leader(ctx context.Context) (int, error) {
	list, err := r.admin.Members(ctx)
	if err != nil {
		return 0, err
	}
	if i := slices.IndexFunc(list.Members, func(m admin.Member) bool { return m.Name == list.Leader }); i >= 0 {
		return i, nil
	}
	return 0, errors.New("no member leads")
}

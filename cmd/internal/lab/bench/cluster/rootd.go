package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/wait"
)

// retimedAfter is when the members of a new cluster have restarted Raft, for the round trips that they have measured.
const retimedAfter = 35 * time.Second

// rootd is a cluster of voters with one public network.
type rootd struct {
	build
	env     []string // of its members
	members []*procs.Member
	swarms  []*procs.Process
	admin   *admin.Client // of the first member
	network vl2.NetworkID
}

// start starts the members below dir. Call stop, also after an error.
func (r *rootd) start(ctx context.Context, dir string, members int) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	dir, err := os.MkdirTemp(dir, "")
	if err != nil {
		return err
	}
	for range members {
		if err := r.addMember(ctx, dir); err != nil {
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
		return fmt.Errorf("wait for %d voters: %w", members, ctx.Err())
	}
	settings := admin.NetworkSettings{Name: "bench", Public: true, Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.0.0.0/8")}}}
	network, err := r.admin.CreateNetwork(ctx, &admin.Change{Set: []string{"name", "public", "routes"}, NetworkSettings: settings})
	if err != nil {
		return err
	}
	r.network = network.ID
	return nil
}

func (r *rootd) addMember(ctx context.Context, dir string) error {
	name := fmt.Sprintf("m%d", len(r.members)+1)
	m, err := procs.NewMember(r.program("rootd"), filepath.Join(dir, name))
	if err != nil {
		return err
	}
	m.Args, m.Env = []string{"-name", name}, r.env
	if r.members = append(r.members, m); r.admin == nil {
		r.admin = admin.NewClient(m.Socket())
	} else {
		token, err := r.admin.CreateToken(ctx, admin.TokenRequest{})
		if err != nil {
			return err
		}
		if err := m.Join(ctx, r.program("rootctl"), name, token.Text); err != nil {
			return err
		}
	}
	if err := m.Start(); err != nil {
		return err
	}
	return m.WaitReady(ctx)
}

func (r *rootd) stop() {
	for _, swarm := range r.swarms {
		swarm.Kill()
	}
	for _, m := range r.members {
		m.Kill()
	}
	if r.admin != nil {
		r.admin.Close()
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

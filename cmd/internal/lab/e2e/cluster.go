package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/admin"
)

const (
	clusterSize = 3
	onceLevel   = 4 // the feature level that adds idempotency keys, and outcomes in errors
)

// cluster is three voters behind proxies. Only [cluster.endpoint] may be called from other goroutines.
type cluster struct {
	bin, dir  string
	network   *network
	abort     func(error) // ends the run
	members   [clusterSize]*member
	endpoints [clusterSize]atomic.Pointer[endpoint]
	all       []*member // includes those that were replaced
	token     string    // for front ends
	hasKeys   bool      // the cluster uses onceLevel or a later one
}

// member is one rootd.
type member struct {
	*procs.Member
	name   string
	place  int // index in cluster.members
	admin  *admin.Client
	log    *os.File
	killed *atomic.Bool // the end of the current process is intended
}

func newCluster(bin, dir string, abort func(error)) *cluster {
	return &cluster{bin: bin, dir: dir, network: newNetwork(), abort: abort}
}

// endpoint returns the APIs of the member that has a place now.
func (c *cluster) endpoint(place int) *endpoint { return c.endpoints[place].Load() }

// found starts the first member.
func (c *cluster) found(ctx context.Context) error {
	m, err := c.newMember(0)
	if err != nil {
		return err
	}
	if err := errors.Join(c.network.addProxy(m.name, m.Proxy, m.Cluster), c.start(m)); err != nil {
		return err
	}
	err = eventually(ctx, "start "+m.name, func(ctx context.Context) error {
		if err := m.WaitReady(ctx); err != nil {
			return err
		}
		list, err := m.admin.Members(ctx)
		if err == nil {
			c.hasKeys = list.Members[0].Feature >= onceLevel
		}
		return err
	})
	if err != nil {
		return err
	}
	token, err := os.ReadFile(filepath.Join(m.DataDir, "authtoken.secret"))
	c.token = strings.TrimSpace(string(token))
	c.publish(m)
	return err
}

// grow adds the other members.
func (c *cluster) grow(ctx context.Context) error {
	for place := 1; place < clusterSize; place++ {
		if err := c.join(ctx, place, c.members[0]); err != nil {
			return err
		}
	}
	return errors.Join(c.promote(ctx, c.members[1], c.members[0]), c.promote(ctx, c.members[2], c.members[0]))
}

func (c *cluster) newMember(place int) (*member, error) {
	name := fmt.Sprint("m", len(c.all)+1)
	process, err := procs.NewMember(filepath.Join(c.bin, "rootd"), filepath.Join(c.dir, name))
	if err != nil {
		return nil, err
	}
	if process.Proxy, err = procs.FreePort(process.Cluster.Addr()); err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(c.dir, name+".log"))
	if err != nil {
		return nil, err
	}
	process.Tee = log
	process.Args = []string{"-name", name, "-frontends-listen", process.UDP.String(), "-console-listen", "off", "-udp-workers", "1"}
	m := &member{Member: process, name: name, place: place, admin: admin.NewClient(process.Socket()), log: log}
	c.members[place], c.all = m, append(c.all, m)
	return m, nil
}

// join adds a new member. Clients use it at once, before it has caught up.
func (c *cluster) join(ctx context.Context, place int, via *member) error {
	m, err := c.newMember(place)
	if err != nil {
		return err
	}
	var token *admin.NewToken
	err = eventually(ctx, "join "+m.name, func(ctx context.Context) (err error) {
		if token == nil { // an interrupted join continues only with the same token
			if token, err = via.admin.CreateToken(ctx, admin.TokenRequest{}); err != nil {
				return err
			}
		}
		return m.Join(ctx, filepath.Join(c.bin, "rootctl"), m.name, token.Text)
	})
	if err != nil {
		return err
	}
	// The proxy starts only now, because rootctl join listens at its address.
	if err := errors.Join(c.network.addProxy(m.name, m.Proxy, m.Cluster), c.start(m)); err != nil {
		return err
	}
	c.publish(m)
	return nil
}

// promote gives a member a vote without the usual ten seconds of waiting.
func (c *cluster) promote(ctx context.Context, m, via *member) error {
	return eventually(ctx, "promote "+m.name, func(ctx context.Context) error {
		now, err := via.admin.PromoteMember(ctx, m.name, false)
		if err == nil && now.Role != admin.RoleVoter && now.Role != admin.RoleLeader {
			return fmt.Errorf("its role is %q", now.Role)
		}
		return err
	})
}

// remove removes a dead member from the cluster.
func (c *cluster) remove(ctx context.Context, m, via *member) error {
	return eventually(ctx, "remove "+m.name, func(ctx context.Context) error {
		list, err := via.admin.Members(ctx)
		if err != nil || slices.ContainsFunc(list.Removed, func(f admin.Former) bool { return f.Name == m.name }) {
			return err
		}
		_, err = via.admin.RemoveMember(ctx, m.name, admin.RemoveOptions{Force: true, Alone: true})
		return err
	})
}

func (c *cluster) publish(m *member) {
	if old := c.endpoints[m.place].Swap(newEndpoint(m.name, m.Socket(), m.UDP.String(), c.token)); old != nil {
		old.close()
	}
}

// start starts a member. If the process ends by itself, the run fails.
func (c *cluster) start(m *member) error {
	if err := m.Start(); err != nil {
		return err
	}
	process, killed := m.Process(), new(atomic.Bool)
	m.killed = killed
	c.network.setProcess(m.name, process.PID())
	go func() {
		<-process.Done()
		if output := process.Output(); !killed.Load() {
			c.abort(fmt.Errorf("%s ended by itself; the end of its log:\n%s", m.name, output[max(0, len(output)-4000):]))
		}
	}()
	return nil
}

func (m *member) kill() {
	if m.killed != nil {
		m.killed.Store(true)
	}
	m.Kill()
}

// after returns the member that is some places after m.
func (c *cluster) after(m *member, places int) *member {
	return c.members[(m.place+places)%clusterSize]
}

// leader waits for a member that considers itself the leader.
func (c *cluster) leader(ctx context.Context) (leader *member, err error) {
	err = eventually(ctx, "find the leader", func(ctx context.Context) error {
		for _, m := range c.members {
			if status, err := m.admin.Status(ctx); err == nil && status.Raft.State == "leader" {
				leader = m
				return nil
			}
		}
		return errors.New("no member leads")
	})
	return leader, err
}

// waitEqual waits until all members have the same contents.
func (c *cluster) waitEqual(ctx context.Context) error {
	return eventually(ctx, "compare the members' contents", func(ctx context.Context) error {
		var hashes []string
		for _, m := range c.members {
			status, err := m.admin.Status(ctx)
			if err != nil {
				return err
			}
			hashes = append(hashes, status.Cluster.Contents)
		}
		if len(slices.Compact(slices.Clone(hashes))) > 1 {
			return fmt.Errorf("the hashes are %v, want equal ones", hashes)
		}
		return nil
	})
}

// close ends all processes and proxies. It may be called twice.
func (c *cluster) close() {
	for _, m := range c.all {
		m.kill()
		m.admin.Close()
		m.log.Close()
	}
	for place := range clusterSize {
		if e := c.endpoint(place); e != nil {
			e.close()
		}
	}
	c.network.close()
}

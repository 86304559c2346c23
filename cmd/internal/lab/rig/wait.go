package rig

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// Eventually calls try until it succeeds.
func (c *Cluster) Eventually(what string, try func() error) {
	c.Helper()
	testenv.Waiter{Limit: patience, Pause: 50 * time.Millisecond}.NoError(c, func() error {
		if err := try(); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		return nil
	})
}

// WaitVoters waits until the cluster has n voters.
func (c *Cluster) WaitVoters(n int) {
	c.Helper()
	client := c.Admin(0)
	c.Eventually("all members vote", func() error {
		list, err := client.Members(c.Ctx)
		if err != nil {
			return err
		}
		voters := slices.DeleteFunc(list.Members, func(m admin.Member) bool { return roleOf(m) != admin.RoleVoter })
		if len(voters) != n {
			return fmt.Errorf("%d of %d vote", len(voters), n)
		}
		return nil
	})
}

// WaitNames waits until every member lists exactly these names, and returns the last one's list.
func (c *Cluster) WaitNames(want ...string) []admin.Member {
	c.Helper()
	var listed []admin.Member
	for i := range c.Members {
		listed = c.waitList(i, want, func(m admin.Member) string { return m.Name })
	}
	return listed
}

// WaitMembers waits until every running member lists exactly these members, each as "name status role". The leader counts as a voter.
func (c *Cluster) WaitMembers(want ...string) {
	c.Helper()
	for i, m := range c.Members {
		if m.Running() {
			c.waitList(i, want, func(m admin.Member) string { return strings.Join([]string{m.Name, m.Status, roleOf(m)}, " ") })
		}
	}
}

func (c *Cluster) waitList(member int, want []string, describe func(admin.Member) string) (listed []admin.Member) {
	c.Helper()
	want = slices.Sorted(slices.Values(want))
	client := c.Admin(member)
	c.Eventually(fmt.Sprintf("member %d lists %q", member+1, want), func() error {
		list, err := client.Members(c.Ctx)
		if err != nil {
			return err
		}
		listed = list.Members
		var got []string
		for _, m := range listed {
			got = append(got, describe(m))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("it lists %q", got)
		}
		return nil
	})
	return listed
}

func roleOf(m admin.Member) string {
	if m.Role == admin.RoleLeader {
		return admin.RoleVoter
	}
	return m.Role
}

package partner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"filippo.io/age"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/mux"
	"github.com/rootd/rootd/transport/vl1"
)

// Backups is the copy of a cluster that its partner holds.
type Backups struct {
	backup.Place
	SeenAs netip.Addr // this machine, as the partner sees it
}

// OpenBackups opens the copy at the cluster with a member at the address, with a key of the backups. Each member has a copy of its own. It
// takes the one with the latest change, because a member may have been down.
func OpenBackups(ctx context.Context, dial Dialer, address string, keys []age.Identity) (*Backups, error) {
	c, verdict, err := connectWithKey(ctx, dial, address, keys)
	if err != nil {
		return nil, err
	}
	_ = c.Close()
	addresses := append([]string{address}, slices.DeleteFunc(verdict.Members, func(a string) bool { return a == address })...)
	place := latest(ctx, addresses, func(at string) *client {
		return newClient(at, func(ctx context.Context) (net.Conn, error) {
			c, _, err := connectWithKey(ctx, dial, at, keys)
			return c, err
		})
	})
	return &Backups{backup.Unsealed(place, keys...), verdict.SeenAs}, nil
}

// OpenBackupsAsRoot is [OpenBackups] at one member, for a machine that has the root's identity.
func OpenBackupsAsRoot(dial Dialer, address string, root *vl1.SecretIdentity, epoch string) backup.Place {
	introduce := func(role string, binding []byte) *hello { return prove(root, epoch, role, binding) }
	anybody := func(*hello) bool { return true } // only this root can have sealed what it reads
	c := newClient(address, func(ctx context.Context) (net.Conn, error) {
		return connectAsRoot(ctx, dial, address, introduce, anybody)
	})
	return backup.Unsealed(c.place(), backup.RootIdentity{Key: records.NewKey(root)})
}

// othersWithin is how long a restore waits for further members of the partner.
const othersWithin = 2 * time.Second

// latest returns the copy that reaches furthest, or that at the first address.
func latest(ctx context.Context, addresses []string, open func(address string) *client) backup.Place {
	ctx, cancel := context.WithTimeout(ctx, othersWithin)
	defer cancel()
	places, reach := make([]backup.Place, len(addresses)), make([]backup.Reach, len(addresses))
	var wg sync.WaitGroup
	for i, at := range addresses {
		places[i] = open(at).place()
		wg.Go(func() { reach[i] = backup.ReachOf(ctx, places[i]) })
	}
	wg.Wait()
	return places[slices.Index(reach, slices.MaxFunc(reach, backup.Reach.Compare))]
}

func connectWithKey(ctx context.Context, dial Dialer, address string, keys []age.Identity) (net.Conn, *hello, error) {
	c, theirs, err := greet(ctx, dial, address, func(string, []byte) *hello { return &hello{} })
	if err != nil {
		return nil, nil, err
	}
	if theirs.Refusal == "" {
		theirs, err = meetChallenge(ctx, c, theirs.Challenge, keys)
	}
	if err == nil && theirs.Refusal != "" {
		err = errors.New(theirs.Refusal)
	}
	if err != nil {
		_ = c.Close()
		return nil, nil, fmt.Errorf("%s: %w", address, err)
	}
	return c, theirs, nil
}

func meetChallenge(ctx context.Context, c *mux.Conn, challenge []byte, keys []age.Identity) (verdict *hello, err error) {
	r, err := age.Decrypt(bytes.NewReader(challenge), keys...)
	if err != nil {
		return nil, &snapshot.Error{Err: snapshot.ErrSealed, Why: "this key does not open the backups there", Fix: "name the recovery.key of the lost cluster"}
	}
	secret, err := io.ReadAll(r)
	binding, bindingErr := c.Binding()
	if err := errors.Join(err, bindingErr); err != nil {
		return nil, err
	}
	return exchange(ctx, c, &hello{Answer: answer(secret, binding)})
}

package rollout

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/wait"
)

// One driver at a time holds the lease of an operation. The lease consists of lines in the history, so it works with members of all
// versions. A driver appends a claim, reads the history back, and has the lease if its claim was valid at that place. All readers agree,
// because they see the same order and the same times of the log.
//
// Each later step returns the history, too. So a driver that has lost the lease learns that before it touches the next member.
const (
	leaseFor   = 2 * time.Minute
	renewEvery = leaseFor / 2

	lineDriver = admin.OperationDriver
	nobody     = "nobody"

	// How a claim relates to the holder.
	follows  = "follows"  // valid once the holder has left or its lease has run out; or a renewal
	replaces = "replaces" // the claimant knows that the holder is gone
	leaves   = "leaves"
)

var claimLine = regexp.MustCompile(`^` + lineDriver + `(\S+) (\S+) (\S+): process ([0-9]+) on (.*)$`)

// errSuperseded ends a driver whose lease another one has taken.
var errSuperseded = errors.New("another driver has taken over")

// holder is the driver that has a lease.
type holder struct {
	id    string
	pid   int
	host  string
	until time.Time // by the cluster's clock
}

func (h holder) error() error {
	return &Error{
		What: fmt.Sprintf("process %d on %s drives this operation", h.pid, h.host),
		Fix:  fmt.Sprintf("watch it with rootctl upgrade history; if it was killed, repeat this within %s", leaseFor),
	}
}

// holderOf returns the driver that has the lease of an operation.
func holderOf(o *admin.Operation, id string) holder {
	h, first := holder{id: nobody}, true
	for _, l := range o.History {
		m := claimLine.FindStringSubmatch(l.Text)
		if l.ID != id || m == nil {
			continue
		}
		claimant, relation, previous := m[1], m[2], m[3]
		free := h.id == nobody || l.At.After(h.until)
		switch {
		case relation == leaves && (claimant == h.id || first):
			h = holder{id: nobody}
		case relation == leaves:
		case first, previous == h.id && (free || claimant == h.id || relation == replaces): // first: earlier lines may have been dropped
			pid, _ := strconv.Atoi(m[4])
			h = holder{claimant, pid, m[5], l.At.Add(leaseFor)}
		}
		first = false
	}
	return h
}

// isGone reports whether a holder has certainly stopped driving. Raft has one leader at a time, and only the leader drives in place.
func (d *Driver) isGone(h holder) bool {
	return d.InPlace || h.host == Hostname() && hasEnded(h.pid)
}

func (d *Driver) claim(ctx context.Context, cluster, relation, previous string) (holder, error) {
	text := fmt.Sprintf("%s%s %s %s: process %d on %s", lineDriver, d.self, relation, previous, os.Getpid(), Hostname())
	o, err := d.Site.Operate(ctx, cluster, admin.OperationStep{ID: d.ID, Phase: admin.PhaseStep, Text: text})
	if err != nil {
		return holder{}, err
	}
	return holderOf(o, d.ID), nil
}

// acquire takes the lease in a cluster whose history is o.
func (d *Driver) acquire(ctx context.Context, cluster string, o *admin.Operation) error {
	before, relation := holderOf(o, d.ID), follows
	if before.id != nobody && d.isGone(before) {
		relation = replaces
	}
	now, err := d.claim(ctx, cluster, relation, before.id)
	if err != nil {
		return err
	}
	if now.id != d.self {
		return now.error()
	}
	d.leased = append(d.leased, cluster)
	return nil
}

// renew keeps the lease until ctx ends. After a failure, the next step finds out whether another driver has it.
func (d *Driver) renew(ctx context.Context, clusters []string) {
	for !d.InPlace && wait.For(ctx, renewEvery) {
		for _, cluster := range clusters {
			_, _ = d.claim(ctx, cluster, follows, d.self)
		}
	}
}

// leaveWithin limits the wait for a cluster without a quorum.
const leaveWithin = 5 * time.Second

// leave lets the next driver begin at once. If that fails, the lease runs out.
func (d *Driver) leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveWithin)
	defer cancel()
	for _, cluster := range d.leased {
		if !d.InPlace {
			_, _ = d.claim(ctx, cluster, leaves, nobody)
		}
	}
	d.leased = nil
}

// Hostname returns the name of this machine.
func Hostname() string {
	host, err := os.Hostname()
	if err != nil {
		return "localhost"
	}
	return host
}

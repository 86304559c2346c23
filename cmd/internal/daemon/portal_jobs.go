package daemon

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/wait"
)

// jobServerName is in the TLS handshake of the job that the install command leaves on devices. That job connects only to an address of the
// portal's name, so its arrival shows that the name leads here.
const jobServerName = "rootd.invalid"

// jobWatch notices the connections of jobs.
type jobWatch struct {
	isOn   atomic.Bool
	cameAt atomic.Pointer[time.Time]
}

// last returns when a job last came, or the zero time.
func (w *jobWatch) last() time.Time {
	if at := w.cameAt.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// await returns when a job comes, or after a time.
func (w *jobWatch) await(ctx context.Context, most time.Duration) {
	before := w.cameAt.Load()
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	wait.Until(ctx, time.Second, func() bool { return w.cameAt.Load() != before })
}

// watchForJob returns a connection to the portal that notes whether it is that of a job on the internet. o may be nil.
func (o *ownAddresses) watchForJob(c net.Conn) net.Conn {
	if o == nil || !o.jobs.isOn.Load() {
		return c
	}
	from, _ := netip.ParseAddrPort(c.RemoteAddr().String()) // a TCP connection always has one
	if ip := from.Addr().Unmap(); !ip.Is4() || !datadir.IsPublic(ip) {
		return c // it has not used the IPv4 address of the name
	}
	return &watchedConn{Conn: c, jobs: &o.jobs}
}

// watchedConn looks for [jobServerName] in the ClientHello.
type watchedConn struct {
	net.Conn
	jobs   *jobWatch
	head   []byte
	isDone bool
}

func (c *watchedConn) Read(b []byte) (int, error) {
	const longestHello = 4096
	n, err := c.Conn.Read(b)
	if c.isDone {
		return n, err
	}
	c.head = append(c.head, b[:n]...)
	isJob := bytes.Contains(c.head, []byte(jobServerName))
	if isJob {
		c.jobs.cameAt.Store(new(time.Now()))
	}
	if isJob || len(c.head) >= longestHello {
		c.head, c.isDone = nil, true
	}
	return n, err
}

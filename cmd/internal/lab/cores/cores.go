// Package cores lets the work of a member take virtual time, so that overload can show.
//
// All work of a machine waits in one queue, which its cores serve together. A reader of a socket takes its next datagrams only when the
// queue is almost empty. Meanwhile the socket fills, and then drops datagrams. Other goroutines are not slowed down: their work delays the
// readers instead. They cannot wait in a write, because they may hold a mutex, and virtual time stands still while another goroutine waits
// for that.
package cores

import (
	"sync"
	"time"

	"github.com/rootd/rootd/transport/udp"
)

// What work costs on one core, kernel included. The figures follow from the benchmarks of bin/bench packets. A datagram is half of an ECHO
// and its answer. A configuration is what a device in a network costs more in a minute, less its datagrams. A session is what the restart of
// a member costs for each device, less its keepalives. All other work is free: the log, snapshots and TCP.
const (
	Datagram      = 3500 * time.Nanosecond // received or sent
	Configuration = 130 * time.Microsecond // of a device, with the subscriptions that it renews as often
	Session       = 140 * time.Microsecond // mostly the key agreement
)

// slack is the work for which a reader does not wait. Waits of microseconds would cost more real time than all else.
const slack = time.Millisecond

// Cores are the processors of a machine. Any goroutine may use them.
type Cores struct {
	mu        sync.Mutex // guards what follows
	count     float64
	busyUntil time.Time
	busy      time.Duration
	thawed    chan struct{} // nil unless the machine is frozen
}

// New returns some cores. A part of a core stands for a machine that is shared.
func New(count float64) *Cores { return &Cores{count: count} }

// Spend adds work that would take one core so long.
func (c *Cores) Spend(work time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); c.busyUntil.Before(now) {
		c.busyUntil = now
	}
	takes := time.Duration(float64(work) / c.count)
	c.busyUntil, c.busy = c.busyUntil.Add(takes), c.busy+takes
}

// Resize sets the number of cores for all further work.
func (c *Cores) Resize(count float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.count = count
}

// Busy returns for how long all cores together have worked, or will have when the queue is empty.
func (c *Cores) Busy() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.busy
}

// Freeze stops the readers and drops what is written, or ends that.
func (c *Cores) Freeze(frozen bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case frozen && c.thawed == nil:
		c.thawed = make(chan struct{})
	case !frozen && c.thawed != nil:
		close(c.thawed)
		c.thawed = nil
	}
}

func (c *Cores) state() (backlog time.Duration, thawed <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Until(c.busyUntil), c.thawed
}

// Serve returns a socket whose datagrams cost these cores time.
func (c *Cores) Serve(socket udp.Conn) udp.Conn { return &conn{socket, c} }

type conn struct {
	udp.Conn
	cores *Cores
}

func (c *conn) Read(batch []udp.Message) (int, error) {
	if backlog, _ := c.cores.state(); backlog > slack {
		<-time.After(backlog)
	}
	n, err := c.Conn.Read(batch)
	if _, thawed := c.cores.state(); thawed != nil && err == nil {
		<-thawed
	}
	c.cores.Spend(time.Duration(n) * Datagram)
	return n, err
}

func (c *conn) NewSender(batch int) udp.Sender { return sender{c.Conn.NewSender(batch), c.cores} }

type sender struct {
	udp.Sender
	cores *Cores
}

func (s sender) Write(batch []udp.Message) (int, error) {
	if _, thawed := s.cores.state(); thawed != nil {
		return len(batch), nil
	}
	s.cores.Spend(time.Duration(len(batch)) * Datagram)
	return s.Sender.Write(batch)
}

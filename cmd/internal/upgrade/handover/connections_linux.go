package handover

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Connections come and go while a successor starts, so it cannot inherit them. They are attached to a section instead. Its content has one
// byte for each socket: 1 if a descriptor is attached for it, or else 0.

// rightsAtOnce is below the kernel's limit of 253 descriptors in one message.
const rightsAtOnce = 250

// carrier is the stream of a channel. On a unix socket it also carries descriptors.
type carrier struct {
	net.Conn
	attach []byte // control message for the next write

	control   []byte // buffer of Read
	received  []int
	truncated bool // the kernel has dropped descriptors, because this process may not have them
}

func (c *carrier) Write(b []byte) (int, error) {
	socket, ok := c.Conn.(*net.UnixConn)
	if !ok || c.attach == nil {
		return c.Conn.Write(b)
	}
	n, _, err := socket.WriteMsgUnix(b, c.attach, nil)
	c.attach = nil
	if err != nil || n == len(b) {
		return max(n, 0), err
	}
	more, err := c.Conn.Write(b[n:])
	return n + more, err
}

func (c *carrier) Read(b []byte) (int, error) {
	socket, ok := c.Conn.(*net.UnixConn)
	if !ok {
		return c.Conn.Read(b)
	}
	if c.control == nil {
		c.control = make([]byte, unix.CmsgSpace(4*rightsAtOnce))
	}
	n, attached, flags, _, err := socket.ReadMsgUnix(b, c.control)
	if errors.Is(err, io.EOF) {
		return 0, io.EOF // readers compare with ==
	}
	if err != nil {
		return 0, err
	}
	c.truncated = c.truncated || flags&unix.MSG_CTRUNC != 0
	fds, err := descriptorsIn(c.control[:attached])
	c.received = append(c.received, fds...)
	return n, err
}

func descriptorsIn(control []byte) ([]int, error) {
	messages, err := unix.ParseSocketControlMessage(control)
	if err != nil || len(messages) == 0 {
		return nil, err
	}
	return unix.ParseUnixRights(&messages[0])
}

// SendSockets sends a section with duplicates of sockets. A socket that is nil or closed arrives as nil.
func (c *Channel) SendSockets(name string, sockets []net.Conn) error {
	return c.Send(name, func(w io.Writer) error {
		for batch := range slices.Chunk(sockets, rightsAtOnce) {
			if err := c.sendBatch(w, batch); err != nil {
				return err
			}
		}
		return nil
	})
}

func (c *Channel) sendBatch(w io.Writer, sockets []net.Conn) error {
	var fds []int
	defer func() { closeAll(fds) }()
	present := make([]byte, len(sockets))
	for i, socket := range sockets {
		if fd, err := duplicate(socket); err == nil {
			fds, present[i] = append(fds, fd), 1
		}
	}
	if len(fds) > 0 {
		c.conn.attach = unix.UnixRights(fds...)
	}
	if _, err := w.Write(present); err != nil {
		return err
	}
	return c.out.Flush()
}

// ReceiveSockets is the reverse of [Channel.SendSockets]. If the system refuses some descriptors, all sockets are nil.
func (c *Channel) ReceiveSockets(name string) ([]net.Conn, error) {
	var present []byte
	err := c.Receive(name, func(r io.Reader) (err error) {
		present, err = io.ReadAll(r)
		return err
	})
	fds, truncated := c.conn.received, c.conn.truncated
	c.conn.received, c.conn.truncated = nil, false
	sockets := make([]net.Conn, len(present))
	if err != nil || truncated { // the rest cannot be told apart
		closeAll(fds)
		return sockets, err
	}
	for i := range sockets {
		if present[i] == 0 || len(fds) == 0 {
			continue
		}
		f := os.NewFile(uintptr(fds[0]), name)
		fds = fds[1:]
		if socket, err := net.FileConn(f); err == nil { // otherwise the connection ends, as if the client had closed it
			sockets[i] = socket
		}
		_ = f.Close()
	}
	closeAll(fds)
	return sockets, nil
}

func closeAll(fds []int) {
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
}

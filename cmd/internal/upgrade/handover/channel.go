package handover

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http/httputil"
	"strings"
	"time"
)

// silenceLimit is how long either process waits for the next bytes from the other one. Loading a large state takes seconds.
const silenceLimit = time.Minute

// Channel connects a process with its successor. A section is its name on a line, then its content in the chunks of HTTP. One goroutine at a
// time may send, and one may receive.
type Channel struct {
	conn *carrier
	in   *bufio.Reader
	out  *bufio.Writer
}

// NewChannel returns a channel on a stream.
func NewChannel(conn net.Conn) *Channel {
	carrier := &carrier{Conn: conn}
	timed := timedConn{carrier}
	return &Channel{conn: carrier, in: bufio.NewReaderSize(timed, 64<<10), out: bufio.NewWriterSize(timed, 64<<10)}
}

// Close ends a waiting call. Any goroutine may call it.
func (c *Channel) Close() { _ = c.conn.Close() }

// Send sends what write writes, which may be nil.
func (c *Channel) Send(name string, write func(io.Writer) error) (err error) {
	_, _ = c.out.WriteString(name + "\n") // Flush reports errors
	content := httputil.NewChunkedWriter(c.out)
	if write != nil {
		err = write(content)
	}
	if err == nil {
		_ = content.Close()
		err = c.out.Flush()
	}
	if err != nil {
		return fmt.Errorf("send %s: %w", name, err)
	}
	return nil
}

// Receive waits for a section, and passes it to read, which may be nil. It skips sections with other names, which a later version may add.
func (c *Channel) Receive(name string, read func(io.Reader) error) error {
	for {
		line, err := c.in.ReadSlice('\n')
		if err != nil {
			return fmt.Errorf("wait for %s: %w", name, err)
		}
		found, content := strings.TrimSuffix(string(line), "\n") == name, httputil.NewChunkedReader(c.in)
		if found && read != nil {
			err = read(content)
		}
		if err == nil {
			_, err = io.Copy(io.Discard, content)
		}
		if err != nil {
			return fmt.Errorf("receive %s: %w", name, err)
		}
		if found {
			return nil
		}
	}
}

// SendJSON sends a section with one value.
func (c *Channel) SendJSON(name string, v any) error {
	return c.Send(name, func(w io.Writer) error { return json.NewEncoder(w).Encode(v) })
}

// ReceiveJSON is the reverse of [Channel.SendJSON].
func (c *Channel) ReceiveJSON(name string, v any) error {
	return c.Receive(name, func(r io.Reader) error { return json.NewDecoder(r).Decode(v) })
}

// AwaitClose returns when the other process has closed the channel or has exited, or when ctx ends.
func (c *Channel) AwaitClose(ctx context.Context) {
	defer context.AfterFunc(ctx, c.Close)()
	_, _ = io.Copy(io.Discard, c.in)
}

// timedConn gives each call its own deadline.
type timedConn struct{ net.Conn }

func (c timedConn) Read(b []byte) (int, error) {
	_ = c.SetReadDeadline(time.Now().Add(silenceLimit))
	return c.Conn.Read(b)
}

func (c timedConn) Write(b []byte) (int, error) {
	_ = c.SetWriteDeadline(time.Now().Add(silenceLimit))
	return c.Conn.Write(b)
}

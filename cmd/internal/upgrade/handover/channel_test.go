package handover_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"

	"github.com/rootd/rootd/cmd/internal/upgrade/handover"
)

// from returns a channel whose other end does something, and closes.
func from(t *testing.T, other func(net.Conn)) *handover.Channel {
	t.Helper()
	here, there := net.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer there.Close()
		other(there)
	}()
	t.Cleanup(func() {
		here.Close()
		<-done
	})
	return handover.NewChannel(here)
}

func writes(content []byte, result error) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(content)
		return errors.Join(err, result)
	}
}

func readsAll(into *[]byte) func(io.Reader) error {
	return func(r io.Reader) (err error) {
		*into, err = io.ReadAll(r)
		return err
	}
}

// A later version may add sections, and add to the end of one.
func FuzzSectionsArriveWhole(f *testing.F) {
	f.Add([]byte("state\n0\r\n"))
	f.Add([]byte{})
	f.Add(bytes.Repeat([]byte{'\n'}, 200_000))
	f.Fuzz(func(t *testing.T, content []byte) {
		c := from(t, func(conn net.Conn) {
			c := handover.NewChannel(conn)
			for _, name := range []string{"unknown", "longer", "state"} {
				_ = c.Send(name, writes(content, nil)) // the receiver finds out
			}
		})
		var got []byte
		if err := errors.Join(c.Receive("longer", nil), c.Receive("state", readsAll(&got))); err != nil || !bytes.Equal(got, content) {
			t.Errorf("got %d of %d bytes, %v", len(got), len(content), err)
		}
		raw := from(t, func(conn net.Conn) { _, _ = conn.Write(content) })
		if err := raw.Receive("state", nil); err == nil && !bytes.Contains(content, []byte("state\n")) {
			t.Error("received a section that was never sent")
		}
	})
}

func TestHalfASectionIsAnError(t *testing.T) {
	c := from(t, func(conn net.Conn) {
		_ = handover.NewChannel(conn).Send("state", writes(make([]byte, 200_000), io.ErrShortWrite))
	})
	var got []byte
	if err := c.Receive("state", readsAll(&got)); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestHungProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := from(t, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
		if err := c.Receive("ready", nil); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
	})
}

package daemon

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestStalledOutput: when the queue is full, lines are dropped and counted, and no write blocks.
func TestStalledOutput(t *testing.T) {
	r, w := io.Pipe()
	o := newOutput(w, DefaultConfig().Log)
	const more = 10
	for i := range outputLines + more {
		fmt.Fprintf(o, "line %d\n", i)
	}
	lines := make(chan string)
	go func() {
		defer close(lines)
		for s := bufio.NewScanner(r); s.Scan(); {
			lines <- s.Text()
		}
	}()
	passed, lost := 0, 0
	for passed+lost < outputLines+more {
		if line := <-lines; strings.HasPrefix(line, "line ") {
			passed++
		} else if _, after, ok := strings.Cut(line, `"log lines lost" lines=`); ok {
			if _, err := fmt.Sscan(after, &lost); err != nil {
				t.Fatal(err)
			}
		}
	}
	if lost != more && lost != more-1 { // one line may already be on its way to the reader
		t.Errorf("%d lines lost, want %d", lost, more)
	}
	o.close()
	w.Close()
}

// TestLogReader: rootd keeps running and shuts down cleanly when the reader of its log exits or stalls.
func TestLogReader(t *testing.T) {
	const argsEnv = "ROOTD_TEST_ARGS" // makes the test binary run as rootd
	if args := os.Getenv(argsEnv); args != "" {
		os.Args = append([]string{"rootd"}, strings.Fields(args)...)
		Main()
	}
	if testing.Short() {
		t.Skip("starts processes")
	}
	for name, disturb := range map[string]func(reader *os.File, pipe string) error{
		"ends": func(reader *os.File, _ string) error { return reader.Close() },
		"stalls": func(_ *os.File, pipe string) error {
			w, err := os.OpenFile(pipe, os.O_WRONLY, 0)
			if err != nil {
				return err
			}
			defer w.Close()
			if err := w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
				return err
			}
			if _, err := w.Write(make([]byte, 1<<20)); !errors.Is(err, os.ErrDeadlineExceeded) { // more than a pipe holds
				return fmt.Errorf("the pipe is not full: %w", err)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			pipe := filepath.Join(dir, "log")
			if err := syscall.Mkfifo(pipe, 0o600); err != nil {
				t.Fatal(err)
			}
			reader, err := os.OpenFile(pipe, os.O_RDWR, 0) // a read-only open would block until there is a writer
			if err != nil {
				t.Fatal(err)
			}
			defer reader.Close()
			w, err := os.OpenFile(pipe, os.O_WRONLY, 0)
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			context.AfterFunc(ctx, func() { reader.Close() }) // the pipe never ends, because this process can write to it
			c := exec.CommandContext(ctx, os.Args[0], "-test.run=^TestLogReader$")
			c.Env = append(os.Environ(), argsEnv+"=-data-dir "+dir+"/data -listen 127.0.0.1:0 -endpoints 127.0.0.1:9 -cluster-listen off -http-listen off")
			c.Stderr = w
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			w.Close() // rootd has its own copy of the descriptor
			for s := bufio.NewScanner(reader); s.Scan() && !strings.Contains(s.Text(), "msg=\"member is up\""); {
			}
			if err := disturb(reader, pipe); err != nil {
				t.Fatal(err)
			}
			if err := c.Process.Signal(syscall.SIGTERM); err != nil { // makes rootd write to its log
				t.Fatal(err)
			}
			if err := c.Wait(); err != nil {
				t.Errorf("rootd ended with %v", err)
			}
		})
	}
}

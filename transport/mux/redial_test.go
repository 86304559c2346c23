package mux

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestDialPromptly(t *testing.T) {
	refused := errors.New("connection refused")
	for _, c := range []struct {
		name                  string
		silentFor, takes, end time.Duration // attempts that begin within silentFor get no answer
		answer, want          error
	}{
		{name: "a partition ends", silentFor: 4200 * time.Millisecond, takes: time.Millisecond, end: 4501 * time.Millisecond},
		{name: "a slow line", takes: 3 * time.Second, end: 3 * time.Second},
		{name: "a closed port", takes: time.Millisecond, end: time.Millisecond, answer: refused, want: refused},
		{name: "silence", silentFor: time.Hour, end: 10 * time.Second, want: context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			dial := func(ctx context.Context, _ string) (net.Conn, error) {
				answered := time.After(c.takes)
				if time.Since(began) < c.silentFor {
					answered = nil
				}
				select {
				case <-ctx.Done():
					return nil, ctx.Err()
				case <-answered:
				}
				if c.answer != nil {
					return nil, c.answer
				}
				conn, _ := net.Pipe()
				return conn, nil
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			conn, err := dialPromptly(ctx, dial, "member")
			if !errors.Is(err, c.want) || (conn != nil) != (err == nil) || time.Since(began) != c.end {
				t.Errorf("%s: dialPromptly = %v, %v after %v; want %v after %v", c.name, conn, err, time.Since(began), c.want, c.end)
			}
		})
	}
}

package mux

import (
	"context"
	"net"
	"time"
)

// redialEvery is the time between two attempts to connect to a silent address.
const redialEvery = 500 * time.Millisecond

// dialPromptly opens a TCP connection soon after the address has become reachable. TCP doubles the pause between its own attempts, so it
// would notice the end of a partition only after several seconds. The first attempt goes on beside the later ones, for slow lines.
func dialPromptly(ctx context.Context, dial dialFunc, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	later := make(chan net.Conn, 1)
	go func() {
		defer close(later)
		for tick := time.Tick(redialEvery); ctx.Err() == nil; {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
			attempt, end := context.WithTimeout(ctx, redialEvery)
			c, err := dial(attempt, address)
			end()
			if err == nil {
				later <- c
				cancel() // ends the first attempt
			}
		}
	}()
	first, err := dial(ctx, address)
	cancel()
	second, connected := <-later
	switch {
	case connected && err != nil:
		return second, nil
	case connected:
		_ = second.Close()
	}
	return first, err
}

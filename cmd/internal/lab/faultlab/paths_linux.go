package main

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// paths returns the paths that a real client has to its peers, as text.
func (d *device) paths(ctx context.Context) (text string) {
	if d.program == "" {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	out, err := d.home.Run(ctx, "", d.program, "-q", "-D"+d.dir, "-j", "peers")
	if err != nil {
		return err.Error()
	}
	var peers []struct {
		Address, Role string
		Latency       int
		Paths         []struct {
			Address     string
			LastReceive int64
			Preferred   bool
		}
	}
	if err := json.Unmarshal(out, &peers); err != nil {
		return err.Error()
	}
	for _, peer := range peers {
		text += fmt.Sprintf("%s %s, latency %d ms\n", peer.Address, peer.Role, peer.Latency)
		for _, path := range peer.Paths {
			silence := time.Since(time.UnixMilli(path.LastReceive)).Seconds()
			text += fmt.Sprintf("  %s, heard %.1f s ago, preferred: %v\n", path.Address, silence, path.Preferred)
		}
	}
	return text
}

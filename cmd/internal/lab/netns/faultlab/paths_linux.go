package faultlab

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// clientPeer is a peer as the local API of a client lists it.
type clientPeer struct {
	Address string       `json:"address"`
	Role    string       `json:"role"`
	Latency int          `json:"latency"`
	Paths   []clientPath `json:"paths"`
}

type clientPath struct {
	Address     string `json:"address"` // such as 192.0.2.1/9993
	LastReceive int64  `json:"lastReceive"`
	Preferred   bool   `json:"preferred"`
}

// endpoint returns the zero value for an address that it cannot read.
func (p *clientPath) endpoint() netip.AddrPort {
	host, portText, _ := strings.Cut(p.Address, "/")
	ip, _ := netip.ParseAddr(host)
	port, _ := strconv.ParseUint(portText, 10, 16)
	return netip.AddrPortFrom(ip, uint16(port))
}

// peers asks the client for its peers.
func (d *device) peers(ctx context.Context) (peers []clientPeer, err error) {
	var token []byte
	if d.program != "" {
		token, err = os.ReadFile(filepath.Join(d.dir, "authtoken.secret"))
		if err != nil {
			return nil, err
		}
	}
	body, err := d.home.Get(ctx, fmt.Sprintf("http://127.0.0.1:%d/peer?auth=%s", clientPort, strings.TrimSpace(string(token))))
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(body, &peers)
	return peers, err
}

// paths returns the paths that the client has to its peers, as text.
func (d *device) paths(ctx context.Context) (text string) {
	peers, err := d.peers(ctx)
	if err != nil {
		return "its client does not list its peers\n"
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

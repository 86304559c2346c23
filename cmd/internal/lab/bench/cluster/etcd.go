package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/transport/wait"
)

// etcd is a cluster of three members with etcd's defaults. As with rootd, members use TLS between them, and clients use a unix socket.
//
// A write is a Put of the native gRPC API, not of the slower JSON gateway. All writers share one HTTP/2 connection, as in etcd's
// own client.
type etcd struct {
	members []*procs.Process
	grpc    []*http.Client
	metrics []*http.Client
}

// etcdSocket is the name of the socket in a member's directory. etcd demands the form host:port.
const etcdSocket = "localhost:0"

func (e *etcd) start(ctx context.Context, binary, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	var peers []string
	for i := range members {
		port, err := procs.FreePort(netip.AddrFrom4([4]byte{127, 0, 0, 1}))
		if err != nil {
			return err
		}
		peers = append(peers, fmt.Sprintf("m%d=https://%s", i+1, port))
	}
	for _, peer := range peers {
		name, url, _ := strings.Cut(peer, "=")
		home := filepath.Join(dir, name)
		if err := os.MkdirAll(home, 0o700); err != nil {
			return err
		}
		p, err := procs.Start(procs.Command{Path: binary, Dir: home, Args: []string{
			"--name", name, "--data-dir", "data", "--initial-cluster", strings.Join(peers, ","), "--peer-auto-tls",
			"--listen-peer-urls", url, "--initial-advertise-peer-urls", url,
			"--listen-client-urls", "unix://" + etcdSocket, "--advertise-client-urls", "unix://" + etcdSocket,
		}})
		if err != nil {
			return err
		}
		e.members = append(e.members, p)
		dial := dialUnix(filepath.Join(home, etcdSocket))
		var http2 http.Protocols
		http2.SetUnencryptedHTTP2(true)
		e.grpc = append(e.grpc, &http.Client{Transport: &http.Transport{DialContext: dial, Protocols: &http2, DisableCompression: true}})
		e.metrics = append(e.metrics, &http.Client{Transport: &http.Transport{DialContext: dial}})
	}
	for i, p := range e.members {
		var err error
		if !wait.Until(ctx, 200*time.Millisecond, func() bool { err = e.write(ctx, i, 0, "ready"); return err == nil }) {
			return fmt.Errorf("%w\n%s", err, p.Output())
		}
	}
	return nil
}

func (e *etcd) stop() {
	for _, p := range e.members {
		p.Kill()
	}
}

func (e *etcd) leader(ctx context.Context) (int, error) {
	for i, client := range e.metrics {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/metrics", nil)
		if err != nil {
			return 0, err
		}
		metrics, _, err := exchange(client, req)
		if err != nil {
			return 0, err
		}
		if bytes.Contains(metrics, []byte("\netcd_server_is_leader 1\n")) {
			return i, nil
		}
	}
	return 0, errors.New("no member leads")
}

func (e *etcd) write(ctx context.Context, member, writer int, value string) error {
	// A PutRequest has the key in field 1 and the value in field 2. gRPC puts a zero byte and the length before it.
	var put []byte
	for i, field := range []string{fmt.Sprintf("device/%d", writer), value} {
		const lengthDelimited = 2
		put = binary.AppendUvarint(append(put, byte(i+1)<<3|lengthDelimited), uint64(len(field)))
		put = append(put, field...)
	}
	message := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(put))), put...)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/etcdserverpb.KV/Put", bytes.NewReader(message))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("TE", "trailers")
	_, trailer, err := exchange(e.grpc[member], req)
	if err == nil && trailer.Get("Grpc-Status") != "0" {
		return fmt.Errorf("put failed with gRPC status %q: %s", trailer.Get("Grpc-Status"), trailer.Get("Grpc-Message"))
	}
	return err
}

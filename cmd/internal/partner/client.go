package partner

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/snapshot/agent"
)

// client makes requests to one member of the other cluster.
type client struct {
	address string
	http    *http.Transport
}

const (
	answerWithin = time.Minute // after the request was sent
	maxList      = 64 << 20    // bytes
)

func newClient(address string, connect func(context.Context) (net.Conn, error)) *client {
	return &client{address, &http.Transport{
		DialContext:           func(ctx context.Context, _, _ string) (net.Conn, error) { return connect(ctx) },
		DisableCompression:    true,
		MaxConnsPerHost:       4, // the limit of guests from one address
		MaxIdleConnsPerHost:   4,
		IdleConnTimeout:       time.Minute,
		ResponseHeaderTimeout: answerWithin,
	}}
}

// do returns the body of a successful answer.
func (c *client) do(ctx context.Context, method, path string, body io.Reader) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, (&url.URL{Scheme: "http", Host: "partner", Path: path}).String(), body)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode == http.StatusOK {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
	why := printable(string(bytes.TrimSpace(text)))
	if resp.StatusCode == http.StatusInsufficientStorage {
		return nil, fmt.Errorf("%s has no room (%w)", c.address, agent.ErrFull)
	}
	if resp.StatusCode == http.StatusNotFound {
		return nil, fmt.Errorf("%s: %s (%w)", c.address, why, fs.ErrNotExist)
	}
	return nil, fmt.Errorf("%s: %s", c.address, why)
}

func (c *client) decode(ctx context.Context, method, path string, body io.Reader, limit int64, answer any) error {
	r, err := c.do(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, limit))
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(b, answer)
}

const (
	archivesShelf = "archives"
	changesShelf  = "changes"
)

// place returns the copy that the member holds.
func (c *client) place() backup.Place {
	return backup.Place{Archives: shelf{c, archivesShelf}, Changes: shelf{c, changesShelf}}
}

// shelf is a store at a member of the other cluster.
type shelf struct {
	*client
	name string
}

func (s shelf) path(file string) string { return "/" + s.name + "/" + file }
func (s shelf) String() string          { return s.address }

func (s shelf) Put(ctx context.Context, name string, write func(io.Writer) error) error {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		w.CloseWithError(err)
		written <- err
	}()
	err := s.decode(ctx, http.MethodPut, s.path(name), r, 0, nil)
	_ = r.Close()
	if own := <-written; own != nil && (err == nil || !errors.Is(own, io.ErrClosedPipe)) {
		return own
	}
	return err
}

func (s shelf) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	return s.do(ctx, http.MethodGet, s.path(name), nil)
}

func (s shelf) List(ctx context.Context) (files []agent.File, err error) {
	err = s.decode(ctx, http.MethodGet, s.path(""), nil, maxList, &files)
	return files, err
}

func (s shelf) Remove(ctx context.Context, name string) error {
	return s.decode(ctx, http.MethodDelete, s.path(name), nil, 0, nil)
}

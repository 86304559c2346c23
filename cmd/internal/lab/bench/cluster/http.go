package cluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
)

func dialUnix(socket string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
}

// exchange sends a request and reads the whole answer. A status other than 200 is an error.
func exchange(client *http.Client, req *http.Request) (body []byte, trailer http.Header, err error) {
	resp, err := client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", req.Method, req.URL.Path, resp.Status, body)
	}
	return body, resp.Trailer, err
}

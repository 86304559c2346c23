package zerotier

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/wait"
)

const defaultPort = 9993

// Node is a zerotier-one that runs as a child of this process.
type Node struct {
	On           *internet.Machine
	Program, Dir string
	Port         int // 0: the default

	Process *procs.Process // set by Start
}

// Start starts the program with the home directory as it is. The caller must end the process. log may be nil.
func (n *Node) Start(log io.Writer) (err error) {
	n.Process, err = n.On.Start(log, n.Program, "-U", fmt.Sprint("-p", cmp.Or(n.Port, defaultPort)), n.Dir)
	return err
}

// Status is what a node says about itself.
type Status struct{ Address, Version string }

// WaitReady waits until the API answers.
func (n *Node) WaitReady(ctx context.Context) (s Status, err error) {
	if !wait.Until(ctx, 200*time.Millisecond, func() bool {
		err = n.Call(ctx, http.MethodGet, "/status", "", &s)
		return err == nil
	}) {
		return s, fmt.Errorf("%s in %s does not start: %w\n%s", n.Program, n.Dir, cmp.Or(err, ctx.Err()), n.Process.Output())
	}
	return s, nil
}

// ErrRefused is wrapped when the API answers with an error.
var ErrRefused = errors.New("refused")

// Call calls the HTTP API, and decodes the result unless answer is nil.
func (n *Node) Call(ctx context.Context, method, path, body string, answer any) error {
	token, err := os.ReadFile(filepath.Join(n.Dir, "authtoken.secret"))
	if err != nil {
		return err
	}
	url := fmt.Sprint("http://127.0.0.1:", cmp.Or(n.Port, defaultPort), path)
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("X-ZT1-Auth", strings.TrimSpace(string(token)))
	response, err := n.On.Transport().RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %w: %s", method, path, ErrRefused, b)
	}
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(b, answer)
}

// CLI runs zerotier-cli, and returns its output.
func (n *Node) CLI(ctx context.Context, args ...string) (string, error) {
	output, err := n.On.Run(ctx, "", n.Program, append([]string{"-q", "-D" + n.Dir}, args...)...)
	return string(output), err
}

// HasController reports whether a program of version 1.12 or later has the network controller. A default build of 1.16 has none.
func HasController(program string) (bool, error) {
	content, err := os.ReadFile(program)
	return bytes.Contains(content, []byte("/controller/network")), err
}

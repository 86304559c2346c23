package rulelab

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/netns/cli"
	"github.com/rootd/rootd/cmd/internal/lab/zerotier"
	"github.com/rootd/rootd/transport/wait"
)

// lab is a root and its clients.
type lab struct {
	bin, dir, record string
	clients          []string
	cases, damaged   int
	rand             *rand.Rand
	machine          *internet.Machine
	processes        []*procs.Process
}

// Name is the first argument of netns that selects this lab.
const Name = "rules"

const usage = `netns rules sends frames between real clients under random rules, and compares the result with rootctl network rules explain.
It also gives damaged rules to rootd and to the first client, which must have a controller. It needs root.

Usage:
  netns rules [flags] ZEROTIER-ONE...

Example:
  bin/netns rules -cases 20 -damaged 20 1.14/zerotier-one 1.16/zerotier-one
`

const patience = 2 * time.Minute

// Run runs the lab with the arguments that follow its name.
func Run(ctx context.Context, args []string) error {
	var l lab
	flags := flag.NewFlagSet(Name, flag.ContinueOnError)
	flags.StringVar(&l.bin, "bin", "bin", "`directory` with rootd and rootctl")
	flags.StringVar(&l.record, "record", "", "`directory` for the test vectors")
	flags.IntVar(&l.cases, "cases", 200, "number of rule sets")
	flags.IntVar(&l.damaged, "damaged", 200, "number of damaged rules")
	seed := flags.Uint64("seed", 1, "of the random cases")
	inside := flags.Bool("inside", false, "used by the lab to start itself in its namespaces")
	if err := cli.Parse(flags, args, usage, os.Stdout); err != nil {
		return cli.UsageError(Name, err)
	}
	if err := l.findPrograms(flags.Args()); err != nil {
		return cli.UsageError(Name, err)
	}
	if !*inside {
		return isolate(ctx, args)
	}
	l.rand = rand.New(rand.NewPCG(*seed, 0))
	return l.run(ctx)
}

func (l *lab) findPrograms(clients []string) (err error) {
	if len(clients) == 0 {
		return errors.New("name at least one zerotier-one program")
	}
	l.bin, err = cli.Bin(l.bin, "rootd", "rootctl")
	if err != nil {
		return err
	}
	l.clients, err = cli.Clients(clients)
	return err
}

// isolate runs this lab again in new namespaces, because clients try to reach ZeroTier's public roots.
func isolate(ctx context.Context, args []string) error {
	c := exec.CommandContext(ctx, "/proc/self/exe", append([]string{Name, "-inside"}, args...)...)
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	c.Cancel = func() error { return c.Process.Signal(syscall.SIGTERM) }
	return internet.RunIsolated(c)
}

func (l *lab) run(ctx context.Context) (err error) {
	if err := internet.Enter(); err != nil {
		return err
	}
	l.machine, err = internet.Here("rulelab")
	if err != nil {
		return err
	}
	if l.dir, err = os.MkdirTemp("", "rulelab"); err != nil {
		return err
	}
	defer l.close()
	root, err := l.startRoot(ctx)
	if err != nil {
		return err
	}
	pairs := make([]pair, len(l.clients))
	for i, binary := range l.clients {
		for side := range pairs[i] {
			if pairs[i][side], err = l.startClient(ctx, binary, 20_000+2*i+side); err != nil {
				return err
			}
		}
	}
	return errors.Join(l.compareAPIs(ctx, root, pairs[0][0]), l.compareFilters(ctx, pairs))
}

func (l *lab) close() {
	for _, p := range l.processes {
		p.Kill()
	}
	_ = os.RemoveAll(l.dir)
}

// setUp gives the namespace an address that clients accept. The kernel must not answer on their devices: an answer carries tags.
const setUp = `ip link set lo up
echo 1 >/proc/sys/net/ipv6/conf/default/disable_ipv6
echo 8 >/proc/sys/net/ipv4/conf/all/arp_ignore
ip link add eth0 type veth peer name eth1
ip address add 10.60.0.1/24 dev eth0
ip link set eth0 up
ip link set eth1 up`

func (l *lab) startRoot(ctx context.Context) (*node, error) {
	if out, err := exec.CommandContext(ctx, "sh", "-ec", setUp).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("set up the namespace: %w: %s", err, out)
	}
	if err := l.ctl(ctx, nil, "init", "--name", "lab", "--endpoint", "10.60.0.1:9993"); err != nil {
		return nil, err
	}
	root := zerotier.Node{On: l.machine, Program: filepath.Join(l.bin, "rootd"), Dir: filepath.Join(l.dir, "root")} // it has the same API
	var err error
	root.Process, err = l.machine.Start(nil, root.Program, "-data-dir", root.Dir, "-http-listen", "off", "-cluster-listen", "off")
	if err != nil {
		return nil, err
	}
	return l.await(ctx, root)
}

func (l *lab) startClient(ctx context.Context, binary string, port int) (*node, error) {
	client := zerotier.Node{On: l.machine, Program: binary, Dir: filepath.Join(l.dir, strconv.Itoa(port)), Port: port}
	planet, err := os.ReadFile(filepath.Join(l.dir, "root", "planet"))
	if err != nil {
		return nil, err
	}
	home := zerotier.Home{Planet: planet, Settings: map[string]any{"allowSecondaryPort": false}}
	if err := home.Write(client.Dir); err != nil {
		return nil, err
	}
	if err := client.Start(nil); err != nil {
		return nil, err
	}
	return l.await(ctx, client)
}

// node is a client or the root.
type node struct {
	zerotier.Node
	zerotier.Status
}

func (l *lab) await(ctx context.Context, started zerotier.Node) (*node, error) {
	l.processes = append(l.processes, started.Process)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	status, err := started.WaitReady(ctx)
	return &node{started, status}, err
}

// ctl runs rootctl, and decodes its output unless answer is nil.
func (l *lab) ctl(ctx context.Context, answer any, args ...string) error {
	var messages bytes.Buffer
	c := exec.CommandContext(ctx, filepath.Join(l.bin, "rootctl"), append(args, "--data-dir", filepath.Join(l.dir, "root"), "-o", "json")...)
	c.Stderr = &messages
	out, err := c.Output()
	if err != nil {
		return fmt.Errorf("rootctl %s: %w: %s", strings.Join(args, " "), err, &messages)
	}
	if answer == nil {
		return nil
	}
	return json.Unmarshal(out, answer)
}

func retry(ctx context.Context, what string, try func() error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if !wait.Until(ctx, 200*time.Millisecond, func() bool { err = try(); return err == nil }) {
		return fmt.Errorf("%s: %w", what, cmp.Or(err, ctx.Err()))
	}
	return nil
}

// save writes a test vector with one case on each line.
func save[T any](l *lab, name string, cases []T) error {
	if l.record == "" {
		return nil
	}
	var b bytes.Buffer
	for i := range cases {
		if err := json.NewEncoder(&b).Encode(cases[i]); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(l.record, name), b.Bytes(), 0o644)
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/cmd/internal/procs"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/wait"
)

const drillLimit = 10 * time.Minute

type drillOptions struct {
	keyOptions
	phrase   string // passphrase of the archive
	identity string // file with the root's identity, if the archive does not have it
	ca       string // file with the key of the CA, if the archive does not have it
	rootd    string
	dir      string
	members  int
	inside   bool // already inside the network namespace
}

func newSnapshotDrill(e *env) *cobra.Command {
	o := drillOptions{members: 3}
	c := &cobra.Command{
		Use:   "drill FILE",
		Short: "Test a backup: restore it into a temporary cluster",
		Long: "drill restores an archive into a cluster of real members in a temporary directory, compares their state with the archive, and deletes them. " +
			"It prints the age of the archive (RPO: what you would lose) and the time that the restore took (RTO).\n\n" +
			"The members run in an empty network namespace, so they reach neither the real cluster nor its clients. This needs Linux, and root or unprivileged user namespaces. " +
			"While the drill runs, the secrets are in the temporary directory, readable only by its owner.",
		Example: "  rootctl snapshot drill alice.rootd --archive-key backup.key\n  rootctl snapshot drill alice.rootd --passphrase-file passphrase --members 1 -o json",
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.members < 1 || o.members > 9 {
				return usageError("--members %d: want 1 to 9", o.members)
			}
			return snapshotDrill(cmd.Context(), e, args[0], o)
		},
	}
	o.flags(c, "")
	f := c.Flags()
	f.StringVar(&o.identity, "identity", "", "the root's identity.secret, if the archive does not hold it")
	f.StringVar(&o.ca, "ca", "", "the cluster's ca.key, if the archive does not hold it")
	f.StringVar(&o.rootd, "rootd", "", "the rootd to run (default: the one beside rootctl, or the one in PATH)")
	f.StringVar(&o.dir, "dir", "", "where to create the temporary directory (default: the system's); it needs room for a copy of the state for each member")
	f.IntVar(&o.members, "members", o.members, "members of the temporary cluster")
	f.BoolVar(&o.inside, "inside", false, "")
	_ = f.MarkHidden("inside")
	return c
}

func snapshotDrill(ctx context.Context, e *env, file string, o drillOptions) error {
	if file == "-" {
		return usageError("drill reads the archive twice: name a file")
	}
	var err error
	if o.rootd, err = findRootd(o.rootd); err != nil {
		return err
	}
	if !o.inside {
		if err := e.unsealForDrill(file, &o); err != nil {
			return err
		}
		return isolate(ctx, e, file, o)
	}
	if err := errors.Join(checkIsolated(), loopback()); err != nil {
		return err
	}
	d := &drill{e: e, o: o, line: e.newStatusLine(), out: drilled{File: file}}
	defer d.line.done()
	if d.dir, err = os.MkdirTemp(o.dir, "rootd-drill-"); err != nil {
		return err
	}
	defer os.RemoveAll(d.dir)
	ctx, cancel := context.WithTimeout(ctx, drillLimit)
	defer cancel()
	defer d.stop()
	if err := d.run(ctx, file); err != nil {
		return fmt.Errorf("drill: %w", err)
	}
	d.line.done()
	return e.print(d.out, nil, func() { d.out.print(e) })
}

// secretFlags returns the flags of rootctl init --from for the secrets.
func (o *drillOptions) secretFlags() (flags []string) {
	for _, x := range [][2]string{{"--archive-key", o.keyFile}, {"--identity", o.identity}, {"--ca", o.ca}} {
		if x[1] != "" {
			flags = append(flags, x[0], x[1])
		}
	}
	return flags
}

// unsealForDrill checks before the start that the secrets are available, and asks for the passphrase.
func (e *env) unsealForDrill(file string, o *drillOptions) error {
	a, closer, err := e.archive(file, io.Discard)
	if err != nil {
		return err
	}
	defer closer()
	m := a.Meta()
	if m.Secrets.Seal == snapshot.SealPassphrase { // ask once, and pass it to all processes
		if o.phrase, err = e.passphrase(&o.keyOptions); err != nil {
			return err
		}
		if text, err := input.Text([]byte(o.phrase)); err == nil {
			o.phrase = text // an environment variable cannot hold UTF-16
		}
		o.passphraseFile = ""
	} else if _, err := e.unseal(m, &o.keyOptions); err != nil {
		return err
	}
	if m.Secrets.Identity == "" && o.identity == "" || m.Secrets.Authority == "" && o.ca == "" {
		return &userError{what: "a restore needs the root's identity and the cluster's authority, and the archive does not hold both", hint: "name them, as for rootctl init --from: --identity identity.secret --ca ca.key"}
	}
	return nil
}

func findRootd(given string) (string, error) {
	if given != "" {
		return filepath.Abs(given)
	}
	if self, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(self), "rootd")
		if fi, err := os.Stat(beside); err == nil && fi.Mode().IsRegular() {
			return beside, nil
		}
	}
	path, err := exec.LookPath("rootd")
	if err != nil {
		return "", &userError{what: "find rootd", err: err, hint: "name it with --rootd"}
	}
	return filepath.Abs(path)
}

// checkIsolated returns an error if a network interface other than loopback is up. A restored member has the identity of the real one and
// must not reach its cluster or clients.
func checkIsolated() error {
	all, err := net.Interfaces()
	if err != nil {
		return err
	}
	for _, i := range all {
		if i.Flags&net.FlagLoopback == 0 && i.Flags&net.FlagUp != 0 {
			return fmt.Errorf("drill: interface %s is up: this is not an empty network namespace", i.Name)
		}
	}
	return nil
}

type drilled struct {
	File     string         `json:"file"`
	Meta     *snapshot.Meta `json:"meta"`
	Contents string         `json:"contents_hash"`
	Members  int            `json:"members"`
	RPO      float64        `json:"rpo_seconds"`
	// RTO is the time until the first member served clients, All until all members had the same state.
	RTO      float64 `json:"rto_seconds"`
	All      float64 `json:"all_members_seconds"`
	Verified float64 `json:"verified_seconds"`
	Restored float64 `json:"restored_seconds"`
}

type drill struct {
	e       *env
	o       drillOptions
	dir     string
	line    *statusLine
	out     drilled
	began   time.Time
	members []*procs.Member
}

func (d *drill) run(ctx context.Context, file string) error {
	d.began = time.Now()
	v, err := d.e.verify(file, nil)
	if err != nil {
		return err
	}
	d.out.Meta, d.out.Contents = v.Meta, v.state.Contents().String()
	d.out.Verified = time.Since(d.began).Seconds()
	d.out.RPO = d.e.now().Sub(d.out.Meta.Created).Seconds()
	d.line.count("drill: restoring")
	args := append([]string{"init", "--from", file, "--yes"}, d.o.secretFlags()...)
	if err := d.rootctl(ctx, 1, args...); err != nil {
		return err
	}
	d.out.Restored = time.Since(d.began).Seconds() - d.out.Verified
	if err := d.start(ctx, 1); err != nil {
		return err
	}
	d.out.RTO = time.Since(d.began).Seconds()
	for n := 2; n <= d.o.members; n++ {
		d.line.count("drill: member %d joins", n)
		token, err := d.client(1).CreateToken(ctx, admin.TokenRequest{Note: "drill"})
		if err != nil {
			return err
		}
		if err := d.rootctl(ctx, n, "join", token.Text, "--yes", "--force"); err != nil {
			return err
		}
		if err := d.start(ctx, n); err != nil {
			return err
		}
	}
	d.line.count("drill: comparing")
	for n := 1; n <= d.o.members; n++ {
		if err := d.awaitState(ctx, n); err != nil {
			return err
		}
	}
	d.out.All, d.out.Members = time.Since(d.began).Seconds(), d.o.members
	return nil
}

func (d *drill) member(n int) string { return filepath.Join(d.dir, fmt.Sprint("m", n)) }

func (d *drill) address(n, port int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(port+n))
}

// Base ports in the network namespace. Each member adds its number.
const (
	drillUDP     = 20000
	drillCluster = 21000
	drillHTTP    = 22000
)

func (d *drill) client(n int) *admin.Client {
	return admin.NewClient(filepath.Join(d.member(n), datadir.FileSocket))
}

const thisProgram = "/proc/self/exe" // works even if an upgrade has replaced the file

// rootctl runs this program for member n.
func (d *drill) rootctl(ctx context.Context, n int, args ...string) error {
	args = append(args, "--data-dir", d.member(n), "--name", fmt.Sprint("drill-", n),
		"--endpoint", d.address(n, drillUDP).String(), "--address", d.address(n, drillCluster).String())
	p, err := procs.Start(procs.Command{Path: thisProgram, Args: args})
	if err != nil {
		return err
	}
	defer p.Kill()
	if code, err := p.Wait(ctx); err != nil || code != 0 {
		const shown = 2000 // bytes at the end of the output
		output := p.Output()
		d.line.done()
		d.e.note("%s", strings.TrimSpace(output[max(0, len(output)-shown):]))
		return fmt.Errorf("rootctl %s for member %d: %w", args[0], n, cmp.Or(err, fmt.Errorf("exit code %d", code)))
	}
	return nil
}

// start starts member n and waits until it is ready.
func (d *drill) start(ctx context.Context, n int) error {
	d.line.count("drill: member %d starts", n)
	m := &procs.Member{
		Binary: d.o.rootd, DataDir: d.member(n), UDP: d.address(n, drillUDP), Cluster: d.address(n, drillCluster), HTTP: d.address(n, drillHTTP),
	}
	if err := m.Start(); err != nil {
		return err
	}
	d.members = append(d.members, m)
	return m.WaitReady(ctx)
}

// awaitState waits until member n has the state of the archive.
func (d *drill) awaitState(ctx context.Context, n int) error {
	c := d.client(n)
	defer c.Close()
	got := ""
	err := poll(ctx, func() (bool, error) {
		st, err := c.Status(ctx)
		if err != nil {
			return false, err
		}
		got = st.Cluster.Contents
		return got == d.out.Contents && st.Cluster.Members == d.o.members, nil
	})
	if err != nil {
		return fmt.Errorf("member %d has contents %s, the archive %s: %w", n, got, d.out.Contents, err)
	}
	return nil
}

func poll(ctx context.Context, met func() (bool, error)) error {
	for {
		if ok, err := met(); ok || err != nil {
			return err
		}
		if !wait.For(ctx, 50*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (d *drill) stop() {
	for _, m := range d.members {
		m.Kill() // the data is temporary
	}
}

func (d *drilled) print(e *env) {
	s := func(seconds float64) time.Duration {
		return time.Duration(seconds * float64(time.Second)).Round(10 * time.Millisecond)
	}
	e.fields(
		"Drill", "passed: "+plural(d.Members, "member has", "members have")+" what the archive has",
		"Archive", fmt.Sprintf("%s of %s, index %d, %s", d.File, d.Meta.Created.Format(time.DateTime), d.Meta.Index, plural(d.Meta.Counts.Peers, "peer", "peers")),
		"Contents", d.Contents,
		"RPO", span(s(d.RPO))+": changes of this time would be lost now",
		"RTO", fmt.Sprintf("%v until the first member served (verified %v, restored %v), %v until all had it", s(d.RTO), s(d.Verified), s(d.Restored), s(d.All)),
	)
}

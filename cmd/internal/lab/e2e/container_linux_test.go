package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/vl1"
)

// container is a machine on the hub that has its own files and no service manager. A test uses it through shell scripts.
type container struct {
	*internet.Machine
	t   *testing.T
	ip  string
	dir string   // the working directory of its scripts
	env []string // arguments of env(1)

	// With a real client:
	bin, home string
	address   vl1.Address
}

// addContainer gives a new container empty directories in place of the private ones. See [internet.NewContainer] for ownProcesses.
func addContainer(t *testing.T, name, ip string, ownProcesses bool, private string) *container {
	t.Helper()
	m, err := internet.NewContainer(deadline(t), name, ownProcesses)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	plug(t, m, ip)
	c := &container{Machine: m, t: t, ip: ip, dir: "/"}
	c.must("for dir in %s; do [ ! -d $dir ] || mount -t tmpfs -o mode=755 tmpfs $dir; done", private)
	return c
}

func (c *container) command(script string) procs.Command {
	return c.Command("env", slices.Concat(c.env, []string{"sh", "-ec", "cd " + c.dir + "; " + script})...)
}

// run runs a script, and returns all of its output.
func (c *container) run(ctx context.Context, script string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	p, err := procs.Start(c.command(script))
	if err != nil {
		return "", err
	}
	defer p.Kill()
	code, err := p.Wait(ctx)
	if err == nil && code != 0 {
		err = fmt.Errorf("exit code %d", code)
	}
	return p.Output(), err
}

// sh runs a script that must succeed.
func (c *container) sh(script string) string {
	c.t.Helper()
	output, err := c.run(c.t.Context(), script)
	if err != nil {
		c.t.Fatalf("%s: %s: %v\n%s", c.Name, script, err, output)
	}
	return output
}

// says runs a script, which may fail, and checks its output.
func (c *container) says(pattern, script string) {
	c.t.Helper()
	if output, _ := c.run(c.t.Context(), script); !regexp.MustCompile(pattern).MatchString(output) {
		c.t.Fatalf("%s: %s does not print %q:\n%s", c.Name, script, pattern, output)
	}
}

// await repeats a script until it succeeds and its output matches.
func (c *container) await(pattern, script string) {
	c.t.Helper()
	testenv.Waiter{Limit: waitLimit, Pause: 300 * time.Millisecond}.NoError(c.t, func() error {
		output, err := c.run(c.t.Context(), script)
		if err != nil || !regexp.MustCompile(pattern).MatchString(output) {
			return errors.Join(err, fmt.Errorf("%s: %s fails, or does not print %q:\n%s", c.Name, script, pattern, output))
		}
		return nil
	})
}

// try, must and until format their script. They are otherwise like run, sh and await, and trim the output.
func (c *container) try(format string, args ...any) (output string, ok bool) {
	output, err := c.run(c.t.Context(), fmt.Sprintf(format, args...))
	return strings.TrimSpace(output), err == nil
}

func (c *container) must(format string, args ...any) string {
	c.t.Helper()
	return strings.TrimSpace(c.sh(fmt.Sprintf(format, args...)))
}

func (c *container) until(format string, args ...any) {
	c.t.Helper()
	c.await("", fmt.Sprintf(format, args...))
}

// spawn starts a program that runs until the test ends.
func (c *container) spawn(program string) *procs.Process {
	return procs.StartTest(c.t, c.command("exec "+program))
}

// write writes a file in the working directory.
func (c *container) write(name, text string) {
	c.t.Helper()
	path := c.File(filepath.Join(c.dir, name))
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		c.t.Fatal(err)
	}
}

const usualHome = "/var/lib/zerotier-one"

// install installs a real client, and generates its identity.
func (c *container) install(program, home string) {
	c.t.Helper()
	c.bin, c.home = c.t.TempDir(), home
	for _, name := range []string{"zerotier-one", "zerotier-cli", "zerotier-idtool"} {
		if err := os.Symlink(program, filepath.Join(c.bin, name)); err != nil {
			c.t.Fatal(err)
		}
	}
	c.env = append(c.env, "PATH="+c.bin+":"+os.Getenv("PATH"))
	c.must("mkdir -p '%s'; cd '%[1]s'; zerotier-idtool generate identity.secret identity.public", home)
	c.address, _ = vl1.ParseAddress(c.must("cut -d: -f1 '%s/identity.public'", home))
}

func (c *container) cli() string { return "zerotier-cli '-D" + c.home + "'" }

// start starts the client as a daemon, where the install command finds it.
func (c *container) start(planet string) {
	c.t.Helper()
	c.must("cp %s '%s/planet'; zerotier-one -U -d '%[2]s' >/dev/null 2>&1", planet, c.home)
	c.until("%s info", c.cli())
}

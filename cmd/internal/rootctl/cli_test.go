package rootctl

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/rootd/rootd/transport/admin"
)

// call runs one command line in this process.
func call(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	e := &env{stdin: strings.NewReader(""), stdout: &out, stderr: &errs, getenv: func(string) string { return "" }, now: time.Now}
	code = run(t.Context(), e, append(args, "--data-dir", t.TempDir()))
	return code, out.String(), errs.String()
}

func TestExitCodes(t *testing.T) {
	for _, c := range []struct {
		args string
		want int
	}{
		{"version", exitOK},
		{"--help", exitOK},
		{"planet", exitOK},
		{"status", exitFailed},
		{"planet inspect nowhere", exitFailed},
		{"identity validate 0123456789:0:00", exitFailed},
		{"stauts", exitUsage},
		{"peer lits", exitUsage},
		{"peer show", exitUsage},
		{"peer show nonsense", exitUsage},
		{"peer list --limit x", exitUsage},
		{"status -o xml", exitUsage},
		{"planet make", exitUsage},
		{"planet export nowhere --nope", exitUsage},
		{"join", exitUsage},
		{"join nonsense", exitUsage},
		{"join a b", exitUsage},
		{"member list", exitFailed},
		{"member show", exitUsage},
		{"token create --expires 1ns", exitUsage},
		{"config set voters", exitUsage},
		{"leader transfer a b", exitUsage},
		{"doctor --ignore nat,clocks", exitUsage},
	} {
		code, stdout, stderr := call(t, strings.Fields(c.args)...)
		if code != c.want {
			t.Errorf("rootctl %s: exit code %d, want %d\n%s%s", c.args, code, c.want, stdout, stderr)
		}
		if failed := code != exitOK; failed != strings.HasPrefix(stderr, "rootctl: ") {
			t.Errorf("rootctl %s: exit code %d, stderr %q", c.args, code, stderr)
		}
	}
}

// TestIgnoredKinds: a typo in --ignore must not hide findings from monitoring.
func TestIgnoredKinds(t *testing.T) {
	for kind, want := range map[string]string{"clocks": "did you mean clock?", "xxxxxxxx": "the kinds are backup, "} {
		if _, _, errs := call(t, "doctor", "--ignore", "nat,"+kind); !strings.Contains(errs, "hint: "+want) {
			t.Errorf("--ignore %s: %s", kind, errs)
		}
	}
}

// TestWindows checks that Windows refuses only the commands that need a local member.
func TestWindows(t *testing.T) {
	e := &env{getenv: func(string) string { return "" }}
	root := newRoot(e)
	refuseCommands(root, notOnWindows, "Windows")
	for _, name := range notOnWindows {
		c, _, err := root.Find(strings.Fields(name))
		if err != nil || c.CommandPath() != "rootctl "+name {
			t.Errorf("%s: found %s, %v", name, c.CommandPath(), err)
			continue
		}
		if err := c.RunE(c, nil); err == nil || hintOf(err) == "" || err.Error() != "rootctl "+name+" does not work on Windows" {
			t.Errorf("%s: %v", name, err)
		}
	}
	if c, _, err := root.Find([]string{"upgrade", "status"}); err != nil || c.Hidden || c.Parent().Hidden {
		t.Errorf("upgrade status is hidden: %v", err)
	}
}

// TestCommandReference checks that every command has an example, and compares docs/rootctl.md with the commands; UPDATE_DOCS=1 rewrites it.
func TestCommandReference(t *testing.T) {
	const path, marker = "../../../docs/rootctl.md", "<!-- generated from cmd/internal/rootctl -->\n"
	var table strings.Builder
	table.WriteString("| command | | with |\n|---|---|---|\n")
	var walk func(c *cobra.Command) (below []string)
	walk = func(c *cobra.Command) (below []string) {
		for _, child := range c.Commands() {
			if child.Hidden { // a former name: its commands are checked under the present one
				continue
			}
			names := walk(child)
			if !child.HasSubCommands() || child.Example != "" {
				names = append(names, "")
			}
			for _, n := range names {
				below = append(below, strings.TrimSpace(child.Name()+" "+n))
			}
		}
		if c.HasSubCommands() && c.Example == "" || c.Hidden {
			return below
		}
		if c.Short == "" || !strings.Contains(c.Example, c.CommandPath()) {
			t.Errorf("%s: no description or no example", c.CommandPath())
		}
		for line := range strings.SplitSeq(c.Example, "\n") {
			if !strings.HasPrefix(line, "  ") {
				t.Errorf("%s: example %q is not indented by two spaces", c.CommandPath(), line)
			}
		}
		return below
	}
	for _, c := range newRoot(&env{getenv: func(string) string { return "" }}).Commands() {
		if !c.Hidden {
			fmt.Fprintf(&table, "| `%s` | %s | %s |\n", c.Name(), c.Short, strings.Join(walk(c), ", "))
		}
	}
	old, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(string(old), marker)
	if want := head + marker + table.String(); want != string(old) {
		if os.Getenv("UPDATE_DOCS") == "" {
			t.Fatalf("%s is out of date: run UPDATE_DOCS=1 go test ./cmd/internal/rootctl -run %s", path, t.Name())
		}
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestManual prints every page of the manual and generates the man pages.
func TestManual(t *testing.T) {
	all, err := pages()
	if err != nil || len(all) < 10 {
		t.Fatalf("%d pages, %v", len(all), err)
	}
	for _, p := range all {
		code, out, errs := call(t, "help", p.name+".md")
		if code != exitOK || !strings.HasPrefix(out, "# "+p.title) || strings.Contains(out, "](") || strings.Contains(out, "\n|--") {
			t.Errorf("help %s.md: exit code %d\n%.300s%s", p.name, code, out, errs)
		}
	}
	for former, name := range map[string]string{
		"members": "servers", "relays": "ports", "why": "troubleshooting", "link": "raft", "pacing": "reachability", "upstream-internals": "protocol",
	} {
		_, want, _ := call(t, "help", name+".md")
		if code, got, errs := call(t, "help", former+".md"); code != exitOK || got != want {
			t.Errorf("help %s.md does not print the page %s: exit code %d, %s", former, name, code, errs)
		}
	}
	if _, out, _ := call(t, "help", "server", "drain"); !strings.Contains(out, "rootctl server drain SERVER") {
		t.Errorf("help server drain:\n%s", out)
	}
	if code, _, errs := call(t, "help", "nonsense"); code != exitUsage || !strings.Contains(errs, "help topics") {
		t.Errorf("help nonsense: exit code %d, %s", code, errs)
	}
	dir := t.TempDir()
	if code, _, errs := call(t, "man", dir); code != exitOK {
		t.Fatal(errs)
	}
	for _, f := range []string{"man1/rootctl-server-drain.1", "man7/rootd-servers.7"} {
		if b, err := os.ReadFile(filepath.Join(dir, f)); err != nil || !strings.Contains(string(b), ".SH") {
			t.Errorf("%s: %v\n%.300s", f, err, b)
		}
	}
}

// TestSecretOnTheCommandLine checks that rootctl never prints a secret that it gets as an argument, even a malformed one.
func TestSecretOnTheCommandLine(t *testing.T) {
	ids, err := identities()
	if err != nil {
		t.Fatal(err)
	}
	whole := ids[0].SecretString()
	secret := whole[len(whole)-128:]
	for _, args := range [][]string{
		{"identity", "show", whole},
		{"identity", "validate", whole, "-o", "json"},
		{"identity", "show", whole + "00"},
		{"identity", "show", whole[:len(whole)-2]},
		{"identity", "validate", "0000000001" + whole[10:]},
		{"identity", "show", strings.Replace(whole, ":0:", ":1:", 1)},
		{"planet", "make", "--root", whole},
		{"planet", "make", "--root", whole + "00=1.1.1.1:1"},
		{"peer", "show", whole},
		{"planet", "inspect", whole},
		{"planet", whole},
		{"init", "--endpoint", whole},
		{"init", "--identity", whole},
		{"status", "-o", whole},
	} {
		_, stdout, stderr := call(t, args...)
		for i := 0; i+16 <= len(secret); i += 16 {
			if strings.Contains(stdout+stderr, secret[i:i+16]) {
				t.Errorf("rootctl %s %s prints the secret:\n%s%s", args[0], args[1], stdout, stderr)
				break
			}
		}
	}
}

func TestWords(t *testing.T) {
	for got, want := range map[string]string{
		span(59 * time.Second):           "59s",
		span(-time.Second):               "0s",
		span(3599 * time.Second):         "59m 59s",
		span(25 * time.Hour):             "1d 1h",
		count(7):                         "7",
		count(1234567):                   "1,234,567",
		count(uint64(100000)):            "100,000",
		bytesText(int64(1023)):           "1023 B",
		bytesText(uint64(3 << 29)):       "1.5 GiB",
		rate(0.25):                       "0.2/s",
		rate(0):                          "0/s",
		rate(12345.6):                    "12,346/s",
		bitRate(125e6):                   "1.0 Gbit/s",
		ago(time.Now(), time.Time{}):     "never",
		plural(1, "root", "roots"):       "1 root",
		plural(0, "root", "roots"):       "0 roots",
		source("0123456789:0:aa:secret"): "0123456789",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestConfirm(t *testing.T) {
	for answer, yes := range map[string]bool{"y\n": true, "YES\n": true, "n\n": false, "\n": false, "": false, "y": false, "yellow\n": false} {
		e := &env{stdin: strings.NewReader(answer), stderr: new(strings.Builder)}
		if err := e.confirm("Sure?"); (err == nil) != yes {
			t.Errorf("%q: %v", answer, err)
		}
		if e.terminal() {
			t.Error("a string reader counts as a terminal")
		}
	}
}

// TestStatusLine checks that a terminal gets the line rewritten in place, and any other writer gets one line per change.
func TestStatusLine(t *testing.T) {
	for live, want := range map[bool]string{false: "a\nb\n", true: "\r\x1b[Ka\r\x1b[Kb\r\x1b[K"} {
		var b strings.Builder
		l := &statusLine{w: &b, live: live}
		l.set("a")
		l.set("a")
		l.set("b")
		l.done()
		l.done()
		if b.String() != want {
			t.Errorf("live %v: %q, want %q", live, b.String(), want)
		}
	}
}

func TestStoppedByContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out strings.Builder
	e := &env{stdin: strings.NewReader(""), stdout: &out, stderr: &out, getenv: func(string) string { return "" }, now: time.Now}
	if code := run(ctx, e, []string{"status", "--data-dir", t.TempDir()}); code != exitFailed {
		t.Errorf("exit code %d: %s", code, out.String())
	}
}

// TestMembersOfPeer: a name that is a part of another one is listed, too.
func TestMembersOfPeer(t *testing.T) {
	p := &admin.Peer{Paths: []admin.Path{{Member: "ams2", Attached: true}, {Member: "ams", Attached: true}, {Member: "ams", Attached: true}, {Member: "fra"}}}
	if got := members(p); got != "ams2/ams" {
		t.Errorf("members %q, want ams2/ams", got)
	}
}

func TestSplitURL(t *testing.T) {
	for where, want := range map[string][2]string{
		"a.rootd":             {".", "a.rootd"},
		"/a.rootd":            {"/", "a.rootd"},
		"/backups//a.rootd":   {"/backups", "a.rootd"},
		"s3://bucket":         {"s3://bucket", ""},
		"s3://bucket/a.rootd": {"s3://bucket", "a.rootd"},
	} {
		if store, name := splitURL(where); [2]string{store, name} != want {
			t.Errorf("%s: store %q and name %q, want %q", where, store, name, want)
		}
	}
}

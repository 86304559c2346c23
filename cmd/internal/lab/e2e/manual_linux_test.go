package e2e_test

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
)

// This file runs the commands of the manual on real machines, as a reader would, and compares their output with the page.
// manual_pages_linux_test.go has the extra steps that the pages leave to the reader. UPDATE_DOCS=1 writes the current output into the
// pages.

// A scenario is a sequence of pages that one reader follows on the same machines.
type scenario struct {
	machines []string // servers; the first one is 203.0.113.1, and so on
	clients  []string // machines with the ZeroTier client; used only if there is a real one
	chapters []chapter
}

type chapter struct {
	page  string // its path; with "#anchor", only that section, which chapters with the plain path then leave out
	steps []step
}

// A step customizes one command or file of a page. Commands without a step run unchanged on the machine of the previous command, and
// must succeed.
type step struct {
	at      string        // prefix of the command or file
	on      string        // the machine, for this command and those after it
	before  string        // shell commands to run first
	do      func(*reader) // function to call first
	after   func(*reader) // function to call when the command has run
	replace []string      // pairs: text on the page, and its replacement
	keep    string        // "WORD=REGEXP": the match in the output replaces WORD from now on
	until   string        // repeat the command until it succeeds and the output matches this
	answers string        // input for the command's prompt; default: yes
	fails   bool          // the exit code is not 0
	save    string        // path to save this block to
	not     string        // why the test skips this command
}

// reader follows the pages of a scenario.
type reader struct {
	*testing.T
	machines map[string]server
	on       string   // the machine that runs the commands
	words    []string // pairs, as in step.replace
}

// excerpt is a command of a page with the output that the page shows, or a file.
type excerpt struct {
	line       int
	section    string // anchor of the second-level heading above it
	text       string
	isFile     bool
	shown      string
	start, end int // offsets of shown in the page
}

// excerpts returns the commands and files in the code blocks of a page. The language of a block gives its kind: sh for commands, console
// for commands after "$ " with their output, and any other for files.
func excerpts(t *testing.T, page string) (list []excerpt) {
	t.Helper()
	title, _, _ := strings.Cut(page, "\n")
	language, section, offset := "", "", 0
	for i, line := range strings.SplitAfter(page, "\n") {
		var last *excerpt
		if len(list) > 0 {
			last = &list[len(list)-1]
		}
		offset += len(line)
		fence, isFence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case isFence && language != "":
			language = ""
		case isFence && fence == "":
			t.Fatalf("%q, line %d: the code block has no language", title, i+1)
		case isFence:
			language = fence
			if fence != "sh" && fence != "console" {
				list = append(list, excerpt{line: i + 1, section: section, isFile: true})
			}
		case language == "" && strings.HasPrefix(line, "## "):
			section = strings.ToLower(strings.Join(strings.Fields(line)[1:], "-"))
		case language == "":
			if strings.HasPrefix(line, "    ") {
				t.Errorf("%q, line %d: put code between fences, with its language", title, i+1)
			}
		case language == "sh" && last != nil && !last.isFile && strings.HasSuffix(last.text, "\\\n"):
			last.text += line
		case language == "sh":
			if fence != "" && !strings.HasPrefix(fence, "#") {
				list = append(list, excerpt{line: i + 1, section: section, text: line})
			}
		case language == "console" && strings.HasPrefix(line, "$ "):
			list = append(list, excerpt{line: i + 1, section: section, text: line[2:], start: offset, end: offset})
		case last.isFile:
			last.text += line
		default:
			last.shown += line
			last.end = offset
		}
	}
	return list
}

// varies lists the kinds of words that differ from run to run. Words of one kind match each other.
var varies = []string{
	`\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::\d\d)?(?:\.\d+)?Z?`, // a time
	`\d{8}T\d{6}Z-i\d+`,   // a time and an index in the name of an archive
	`sealed-h[0-9a-f]{8}`, // the history in that name
	`PLANET +\d+`,         // the latency of a root
	`\b(?:\d+(?:\.\d+)?(?:ns|µs|ms|s|m|h|d))+\b`,     // a duration
	`\b\d+(?:\.\d+)? (?:B|KiB|MiB|GiB)\b`,            // a size
	`\b(?:age1|AGE-SECRET-KEY-1|rootd-join-)[\w.-]+`, // a key, a token
	`\b(?:\d+\.)?[0-9a-f]{8,}\b`,                     // a ZeroTier address, an ID, a hash, an epoch
	`\b[0-9A-F]{16}\b`,                               // the ID of a key that signs programs
	`\b10\.\d+\.\d+\.\d+(?:/\d+)?\b`,                 // an address in a network that the test created
	`\b\d\d+\b`,                                      // an index of the log
}

// looksLike reports whether an output matches what a page shows. It ignores column widths and words that differ from run to run. The
// addresses of the machines must match exactly.
func looksLike(got, shown string) bool {
	kinds := append([]string{`203\.0\.113\.[\d:]+`}, append(varies, `\s*(?:…|\.\.\.)`, `\s+`)...)
	allowed := append([]string{""}, append(varies, `.*`, `\s+`)...)
	shown = strings.TrimSpace(shown)
	pattern, read := "", 0
	for _, m := range regexp.MustCompile("("+strings.Join(kinds, ")|(")+")").FindAllStringSubmatchIndex(shown, -1) {
		pattern += regexp.QuoteMeta(shown[read:m[0]])
		for i := range kinds {
			if m[2*i+2] >= 0 {
				pattern += "(?:" + cmp.Or(allowed[i], regexp.QuoteMeta(shown[m[0]:m[1]])) + ")"
			}
		}
		read = m[1]
	}
	pattern += regexp.QuoteMeta(shown[read:])
	return regexp.MustCompile(`(?s)^` + pattern + `$`).MatchString(strings.TrimSpace(got))
}

// runCommand runs a command and returns its output. A background command keeps running.
func (r *reader) runCommand(command, answer string) (string, error) {
	r.Helper()
	out, err := os.Create(filepath.Join(r.TempDir(), "output")) // not a pipe: a command in the background would keep it open
	if err != nil {
		r.Fatal(err)
	}
	defer out.Close()
	args := []string{"env", "-i", "HOME=/root", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "timeout", "60", "bash", "-c", "cd /release\n" + command}
	if answer != "" { // the answer must come from a terminal
		args = append(args[:len(args)-3], "script", "-qec", args[len(args)-1], "/dev/null")
	}
	c := r.machines[r.on].command(args...)
	c.Stdout, c.Stderr = out, out
	c.Stdin = strings.NewReader(cmp.Or(answer, "yes") + "\n")
	err = c.Run()
	b, readErr := os.ReadFile(out.Name())
	got := strings.ReplaceAll(string(b), "\r", "")
	return strings.TrimPrefix(got, answer+"\n"), errors.Join(err, readErr) // a terminal echoes its input
}

// readOnlyCommand matches commands that change nothing.
var readOnlyCommand = regexp.MustCompile(`rootctl (\w+ )*(list|show|status)\b`)

// retryCommand repeats a command until it prints what the step waits for. A read-only command is also repeated until its output matches
// the page, because the test runs faster than reports reach the log.
func (r *reader) retryCommand(command string, s step, shown string) (got string, err error) {
	r.Helper()
	compare := shown != "" && readOnlyCommand.MatchString(command)
	testenv.Waiter{Limit: 2 * time.Minute, Pause: 100 * time.Millisecond}.Poll(func() bool { // the caller reports a failure
		got, err = r.runCommand(command, s.answers)
		arrived := s.until == "" || err == nil && regexp.MustCompile(s.until).MatchString(got)
		return arrived && (!compare || looksLike(r.inWordsOfPage(got), shown))
	})
	return got, err
}

// inWordsOfPage replaces this reader's IDs and addresses with those of the page.
func (r *reader) inWordsOfPage(output string) string {
	for i := 0; i < len(r.words); i += 2 {
		output = strings.ReplaceAll(output, r.words[i+1], r.words[i])
	}
	return output
}

// covers reports whether a section of the chapter's page belongs to the chapter.
func (c chapter) covers(section string) bool {
	if _, anchor, ok := strings.Cut(c.page, "#"); ok {
		return anchor == section
	}
	for _, story := range scenarios {
		if slices.ContainsFunc(story.chapters, func(other chapter) bool { return other.page == c.page+"#"+section }) {
			return false
		}
	}
	return true
}

// followPage runs the commands of a page and checks their output.
func (r *reader) followPage(c chapter) {
	r.Helper()
	file, _, _ := strings.Cut(c.page, "#")
	path := filepath.Join("../../../..", file)
	b, err := os.ReadFile(path)
	if err != nil {
		r.Fatal(err)
	}
	page, steps := string(b), c.steps
	r.words = nil
	var updates []excerpt
	covered := slices.DeleteFunc(excerpts(r.T, page), func(e excerpt) bool { return !c.covers(e.section) })
	if len(covered) == 0 {
		r.Errorf("%s has no commands and no files", c.page)
	}
	for _, e := range covered {
		var s step
		if len(steps) > 0 && strings.HasPrefix(e.text, steps[0].at) {
			s, steps = steps[0], steps[1:]
		}
		if s.on != "" {
			r.on = s.on
		}
		_, there := r.machines[r.on]
		if s.do != nil {
			s.do(r)
		}
		if s.before != "" && there {
			if out, err := r.runCommand("set -e; "+strings.NewReplacer(r.words...).Replace(s.before), ""); err != nil {
				r.Errorf("%s:%d: before %q: %v\n%s", c.page, e.line, s.at, err, out)
			}
		}
		text := strings.NewReplacer(append(s.replace, r.words...)...).Replace(e.text)
		switch {
		case s.not != "", !there:
			continue
		case s.save != "":
			if err := os.WriteFile(r.machines[r.on].path(s.save), []byte(text), 0o644); err != nil {
				r.Error(err)
			}
			continue
		case e.isFile:
			continue
		}
		began := time.Now()
		got, err := r.retryCommand(text, s, e.shown)
		r.Logf("%s:%d %s, %.1f s: %s%s", c.page, e.line, r.on, time.Since(began).Seconds(), text, got)
		if (err != nil) != s.fails {
			r.Errorf("%s:%d: %s%v\n%s", c.page, e.line, text, err, got)
		}
		if s.after != nil {
			s.after(r)
		}
		if word, pattern, ok := strings.Cut(s.keep, "="); ok {
			found := regexp.MustCompile(pattern).FindString(got)
			if found == "" {
				r.Errorf("%s:%d: %sprints nothing like %s:\n%s", c.page, e.line, text, pattern, got)
			}
			r.words = append([]string{word, found}, r.words...)
		}
		got = r.inWordsOfPage(got)
		if e.shown != "" && (err != nil) == s.fails && !looksLike(got, e.shown) {
			if e.shown = got; os.Getenv("UPDATE_DOCS") == "" {
				r.Errorf("%s:%d: %sprints this, which differs from the page (UPDATE_DOCS=1 updates the page):\n%s", c.page, e.line, text, got)
			}
			updates = append(updates, e)
		}
	}
	if len(steps) > 0 {
		r.Errorf("%s has no %q after the previous steps", c.page, steps[0].at)
	}
	if len(updates) > 0 && os.Getenv("UPDATE_DOCS") != "" {
		for _, u := range slices.Backward(updates) {
			page = page[:u.start] + u.shown + page[u.end:]
		}
		if err := os.WriteFile(path, []byte(page), 0o644); err != nil {
			r.Error(err)
		}
	}
}

// TestManual runs every command of every page.
func TestManual(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	read := map[string]bool{}
	for _, story := range scenarios {
		for _, c := range story.chapters {
			read[c.page] = true
		}
	}
	pages, err := filepath.Glob("../../../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	internals, err := filepath.Glob("../../../../docs/internals/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range append(pages, internals...) {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		hasCommands := slices.ContainsFunc(excerpts(t, string(b)), func(e excerpt) bool { return !e.isFile })
		if hasCommands && !read[strings.TrimPrefix(path, "../../../../")] {
			t.Errorf("%s has commands, but is in no scenario", path)
		}
	}
	files := release(t)
	for name, story := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &reader{T: t, machines: map[string]server{}, on: story.machines[0]}
			names := story.machines
			if len(story.clients) > 0 && testenv.OptionalZeroTier(t) != "" {
				names = append(names, story.clients...)
			}
			for i, name := range names {
				r.machines[name] = boot(t, files)
				r.plug(name, i+1)
			}
			for _, name := range names[len(story.machines):] {
				r.machines[name].installClient(t)
			}
			for _, c := range story.chapters {
				r.followPage(c)
			}
		})
	}
}

// plug connects a machine to the network 203.0.113.0/24. The first machine acts as the switch.
func (r *reader) plug(name string, n int) {
	r.Helper()
	m, hub := r.machines[name], r.machines[r.on]
	cable := []string{"link", "add", "eth0", "type", "bridge"}
	if n > 1 {
		cable = []string{"link", "add", name, "master", "eth0", "up", "type", "veth", "peer", "name", "eth0", "netns", fmt.Sprint(m.pid)}
	}
	if out, err := exec.Command("nsenter", append([]string{"--target", fmt.Sprint(hub.pid), "--net", "ip"}, cable...)...).CombinedOutput(); err != nil {
		r.Skipf("no virtual networks here: %v: %s", err, out)
	}
	m.run(r.T, "bash", "-ec", fmt.Sprintf("ip address flush dev lo scope global; ip address add 203.0.113.%d/24 dev eth0; ip link set eth0 up", n))
	m.run(r.T, "hostname", name)
	m.serveSSH(r.T)
}

// serveSSH runs what testdata/bin/ssh sends from other machines.
func (s server) serveSSH(t *testing.T) {
	t.Helper()
	made := make(chan net.Listener)
	go func() {
		s.inside(t)
		l, err := net.Listen("tcp", ":22")
		if err != nil {
			t.Error(err)
		}
		made <- l
	}()
	l := <-made
	if l == nil {
		t.FailNow()
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				command, _ := bufio.NewReader(c).ReadString('\n')
				out, err := s.command("bash", "-c", command).CombinedOutput()
				status := 0
				if err != nil {
					status = 1
				}
				fmt.Fprintf(c, "%d\n%s", status, out)
			}()
		}
	}()
}

// installClient installs the real client as its packages do.
func (s server) installClient(t *testing.T) {
	t.Helper()
	program, err := os.ReadFile(testenv.ZeroTier(t).One)
	if err != nil {
		t.Fatal(err)
	}
	const unit = "[Service]\nExecStart=/usr/sbin/zerotier-one\nRestart=always\nKillMode=process\n"
	if err := errors.Join(os.WriteFile(s.path("/usr/sbin/zerotier-one"), program, 0o755), os.WriteFile(s.path("/etc/systemd/system/zerotier-one.service"), []byte(unit), 0o644)); err != nil {
		t.Fatal(err)
	}
	s.run(t, "bash", "-ec", "ln -s zerotier-one /usr/sbin/zerotier-cli; systemctl daemon-reload; systemctl start zerotier-one; until zerotier-cli info; do sleep 0.1; done")
}

func TestLooksLike(t *testing.T) {
	const shown = "index 57, at 2026-12-21 09:18:02Z: 3 members, 10.1.2.3/24, fra1 at 203.0.113.1:9995\n...\ntook 2.7s\n"
	for got, want := range map[string]bool{
		"index 1234, at 2027-01-02 19:18:02Z:  3 members, 10.11.21.31/24, fra1  at 203.0.113.1:9995\na\nb\ntook 630ms": true,
		"index 57, at 2026-12-21 09:18:02Z: 4 members, 10.1.2.3/24, fra1 at 203.0.113.1:9995\na\ntook 2.7s":            false,
		"index 57, at 2026-12-21 09:18:02Z: 3 members, 10.1.2.3/24, fra1 at 203.0.113.2:9995\na\ntook 2.7s":            false,
		"index 57, at 2026-12-21 09:18:02Z: 3 members, 10.1.2.3/24, fra1 at 203.0.113.1:9995\na\n":                     false,
	} {
		if looksLike(got, shown) != want {
			t.Errorf("%v is wrong for:\n%s", !want, got)
		}
	}
}

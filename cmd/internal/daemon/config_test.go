package daemon

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/rootd/rootd/cmd/internal/host/config"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/geo"
)

var compareConfig = cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b })

func parse(t *testing.T, file string, args ...string) (*Invocation, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rootd.toml")
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	return ParseArgs(append([]string{"-config", path}, args...), io.Discard)
}

func TestDefaultsAreValid(t *testing.T) {
	inv, err := ParseArgs(nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(DefaultConfig(), inv.Config, compareConfig); diff != "" {
		t.Errorf("no arguments change the defaults (-default +got):\n%s", diff)
	}
	if ws := inv.Config.Warnings(); len(ws) > 0 {
		t.Errorf("defaults warn: %q", ws)
	}
}

func TestFileThenFlags(t *testing.T) {
	inv, err := parse(t, `
data_dir = "/srv/root"
listen = ["192.0.2.1:9993", "192.0.2.1:443"]
limits.hello_rate = 3          # dotted keys are fine
[peers]
keep_warm = "0s"
max_sessions = 5000
[relay]
source_rate = "3MiB"
destination_rate = 1048576
[planet]
world_id = "00000000deadbeef"
[crypto]
aes = true
`, "-listen", "[2001:db8::1]:9993", "-log-level", "debug", "-peers-huge-pages=false", "-relay-introduction-interval", "2m")
	if err != nil {
		t.Fatal(err)
	}
	want := DefaultConfig()
	want.DataDir = "/srv/root"
	want.Listen = []netip.AddrPort{netip.MustParseAddrPort("[2001:db8::1]:9993")}
	want.Limits.HelloRate = 3
	want.Peers.KeepWarm, want.Peers.MaxSessions = 0, 5000
	want.Relay.SourceRate, want.Relay.DestinationRate = 3<<20, 1<<20
	want.Planet.WorldID = 0xdeadbeef
	want.Crypto.AES = true
	want.Log.Level = -4
	want.Peers.HugePages = false
	want.Relay.IntroductionInterval = 2 * time.Minute
	if diff := cmp.Diff(want, inv.Config, compareConfig); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
	if got := inv.Config.AdminSocket(); got != "/srv/root/admin.sock" {
		t.Errorf("admin socket %s", got)
	}
}

func TestMistakes(t *testing.T) {
	for _, c := range []struct {
		name, file string
		args       []string
		want       []string // parts of the lines, in order
	}{
		{"unknown key", "\nlisen = 1", nil, []string{"rootd.toml:2: lisen: unknown setting: did you mean listen?"}},
		{"key outside its section", "keep_warm = \"5s\"", nil, []string{"rootd.toml:1: keep_warm: unknown setting: did you mean peers.keep_warm?"}},
		{"unknown section", "[unheard]\nof = 1", nil, []string{"rootd.toml:1: unheard: unknown setting"}},
		{"section given a value", "log = 3", nil, []string{"rootd.toml:1: log: is a section"}},
		{"section below a section", "[log.deeper]\nx=1", nil, []string{":1: log.deeper: unknown setting"}},
		{"syntax", "name = \"a\"\nlisten = [", nil, []string{"rootd.toml:2: "}},
		{"key twice", "name = \"a\"\nname = \"b\"", nil, []string{"rootd.toml:2: "}},
		{"a list of numbers", `listen = [9993]`, nil, []string{`listen: entry 1 of the list is not text in quotes`}},
		{"IPv6 without brackets", `listen = ["2001:db8::1:9993"]`, nil, []string{`two ways: write [2001:db8::1]:9993 if its last part is the port`}},
		{"two bad endpoints at once", `endpoints = ["203.0.113.5", "host:1"]`, nil, []string{`"203.0.113.5" has no port: write 203.0.113.5:9993; "host:1" is not an IP`}},
		{"unspecified endpoint", `endpoints = ["0.0.0.0:9993"]`, nil, []string{"0.0.0.0:9993 cannot be reached"}},
		{"endpoint twice", `endpoints = ["192.0.2.1:1", "192.0.2.1:1"]`, nil, []string{"192.0.2.1:1 is listed twice"}},
		{"zone", `endpoints = ["[fe80::1%eth0]:1"]`, nil, []string{"names an interface"}},
		{"empty listen", `listen = []`, nil, []string{"needs at least one address"}},
		{"number without unit", "[peers]\nkeep_warm = 25", nil, []string{`rootd.toml:2: peers.keep_warm: "25" has no unit: write 25s or 25m`}},
		{"duration out of range", "[peers]\nkeep_warm = \"1s\"", nil, []string{"1s is not between 5s and 10m, nor 0s"}},
		{"not a duration", "[peers]\nkeep_warm = \"soon\"", nil, []string{`"soon" is not a duration, such as`}},
		{"negative", "[peers]\nkeep_warm = \"-5s\"", nil, []string{`"-5s" is not a duration`}},
		{"text for a number", "[limits]\nhello_rate = \"three\"", nil, []string{`"three" is not a number`}},
		{"rate 0", "[limits]\nwhois_rate = 0", nil, []string{"0 is not between 0.1 and 1000000"}},
		{"built-in world", "[planet]\nworld_id = \"08eac90a\"", nil, []string{"is the ID of a planet that is built into clients"}},
		{"member name", `name = "my root!"`, nil, []string{`"my root!" is not a server name`}},
		{"log format", "[log]\nformat = \"xml\"", nil, []string{`"xml" is not one of text, json`}},
		{"log level", "[log]\nlevel = \"loud\"", nil, []string{`"loud" is not a level`}},
		{"socket path", "data_dir = \"/" + strings.Repeat("d", 120) + "\"", nil, []string{"admin.socket: "}},
		{"flags", "", []string{"-udp-workers", "many", "-udp-send-buffer", "1KiB"}, []string{`-udp-workers: "many" is not a whole number`, "-udp-send-buffer: 1KiB is not between 64KiB and 1GiB"}},
		{
			"several in the order of the file, flags last", "lisen = 1\n[peers]\nmax_sessions = -1\n[limits]\necho_rate = true\n",
			[]string{"-log-level", "x"},
			[]string{":1: lisen", ":3: peers.max_sessions", ":5: limits.echo_rate", "-log-level"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := parse(t, c.file, c.args...)
			if err == nil {
				t.Fatal("accepted")
			}
			lines := strings.Split(err.Error(), "\n")
			if len(lines) != len(c.want) {
				t.Fatalf("%d mistakes, want %d:\n%v", len(lines), len(c.want), err)
			}
			for i, want := range c.want {
				if !strings.Contains(lines[i], want) {
					t.Errorf("line %d = %q\nlacks %q", i+1, lines[i], want)
				}
			}
		})
	}
}

func TestCommandLine(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"start"}, `unexpected argument "start"`},
		{[]string{"-nope"}, "-nope"},
		{[]string{"-config", "/nowhere/rootd.toml"}, "/nowhere/rootd.toml: no such file"},
	} {
		if _, err := ParseArgs(c.args, io.Discard); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: error %v lacks %q", c.args, err, c.want)
		}
	}
	var usage strings.Builder
	if _, err := ParseArgs([]string{"-help"}, &usage); !errors.Is(err, flag.ErrHelp) {
		t.Errorf("-help: %v", err)
	}
	for _, s := range allSettings() {
		if !strings.Contains(usage.String(), "\n  -"+s.Flag()+" ") {
			t.Errorf("-help does not explain -%s", s.Flag())
		}
	}
	inv, err := ParseArgs([]string{"-check", "-version"}, io.Discard)
	if err != nil || !inv.Check || !inv.Version {
		t.Errorf("-check -version: %+v, %v", inv, err)
	}
}

// TestTextRoundTrip: every printed default is valid input, as a flag and in the file.
func TestTextRoundTrip(t *testing.T) {
	c := DefaultConfig()
	var file strings.Builder
	if err := writeExample(&file); err != nil {
		t.Fatal(err)
	}
	inv, err := parse(t, uncomment(file.String()))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(c, inv.Config, compareConfig); diff != "" {
		t.Errorf("the example, uncommented, is not the defaults (-default +got):\n%s", diff)
	}
	for _, s := range allSettings() {
		p := s.Value(&c)
		before := config.Text(p)
		if err := config.Parse(p, before); err != nil {
			t.Errorf("-%s %q: %v", s.Flag(), before, err)
		} else if after := config.Text(p); after != before {
			t.Errorf("-%s %q became %q", s.Flag(), before, after)
		}
	}
}

// uncomment removes the # before each setting.
func uncomment(example string) string {
	lines := strings.Split(example, "\n")
	for i, l := range lines {
		if len(l) > 1 && l[0] == '#' && l[1] != ' ' {
			lines[i] = l[1:]
		}
	}
	return strings.Join(lines, "\n")
}

// TestDocuments compares the generated documents with the checked-in ones; UPDATE_DOCS=1 rewrites them.
func TestDocuments(t *testing.T) {
	var example, reference strings.Builder
	if err := errors.Join(writeExample(&example), writeReference(&reference)); err != nil {
		t.Fatal(err)
	}
	compareFile(t, "../../../scripts/rootd.toml", "", example.String())
	compareFile(t, "../../../docs/configuration.md", "<!-- generated from cmd/internal/daemon/config.go -->\n", reference.String())
}

// compareFile compares the text after the marker in the file with want.
func compareFile(t *testing.T, path, marker, want string) {
	t.Helper()
	old, err := os.ReadFile(path)
	if err != nil && os.Getenv("UPDATE_DOCS") == "" {
		t.Fatal(err)
	}
	head, _, _ := strings.Cut(string(old), marker)
	if marker == "" {
		head = ""
	}
	want = head + marker + want
	if string(old) == want {
		return
	}
	if os.Getenv("UPDATE_DOCS") != "" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Errorf("%s is out of date: run UPDATE_DOCS=1 go test ./cmd/internal/daemon (-file +settings)\n%s", path, cmp.Diff(string(old), want))
}

func TestWarnings(t *testing.T) {
	c := DefaultConfig()
	c.Endpoints = []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:9993"), netip.MustParseAddrPort("10.0.0.1:9993"), netip.MustParseAddrPort("203.0.113.1:9993")}
	c.HTTP.Listen = netip.MustParseAddrPort("0.0.0.0:9994")
	ws := strings.Join(c.Warnings(), "\n")
	for _, want := range []string{"127.0.0.1:9993 is a loopback", "10.0.0.1:9993 is a private", "without a password"} {
		if !strings.Contains(ws, want) {
			t.Errorf("warnings lack %q:\n%s", want, ws)
		}
	}
	if strings.Contains(ws, "203.0.113.1") {
		t.Errorf("warns of a public endpoint:\n%s", ws)
	}
}

func FuzzConfig(f *testing.F) {
	var example strings.Builder
	if err := writeExample(&example); err != nil {
		f.Fatal(err)
	}
	f.Add(uncomment(example.String()))
	f.Add("listen = [[1]]\n[[peers]]\n[limits]\nhello_rate = nan")
	f.Add("\"\" = 1\n[a.b.c]\n'x.y' = {z = [1979-05-27]}")
	f.Fuzz(func(t *testing.T, data string) {
		c := DefaultConfig()
		l := config.NewLoader(allSettings(), &c)
		l.Parse("f", data)
		if err := l.Check(c.rules); err != nil && err.Error() == "" {
			t.Error("error with an empty message")
		}
	})
}

// TestFilesAsPeopleWriteThem: encoding, line endings and quotes around values do not change the meaning of a configuration.
func TestFilesAsPeopleWriteThem(t *testing.T) {
	want := DefaultConfig()
	want.Name, want.Limits.HelloRate, want.Peers.HugePages, want.Position = "fra1", 3, false, "52,37 4,89"
	want.Endpoints = []netip.AddrPort{netip.MustParseAddrPort("203.0.113.1:9993")}
	want.Backup.Recipients = "age1a,age1b"
	file := "name = \"fra1\"\nposition = \"52,37 4,89\"\nendpoints = \"203.0.113.1/9993\"\n[limits]\nhello_rate = \"3\"\n[peers]\nhuge_pages = \"false\"\n[backup]\nrecipients = [\"age1a\", \"age1b\"]\n"
	wide := "\xff\xfe"
	for _, c := range []byte(strings.ReplaceAll(file, "\n", "\r\n")) {
		wide += string([]byte{c, 0})
	}
	for name, text := range map[string]string{"plain": file, "Notepad": "\ufeff" + strings.ReplaceAll(file, "\n", "\r\n"), "PowerShell": wide} {
		inv, err := parse(t, text)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if diff := cmp.Diff(want, inv.Config, compareConfig); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
	if _, err := parse(t, "name = \"caf\xe9\""); err == nil || !strings.Contains(err.Error(), "save it as UTF-8") {
		t.Errorf("Latin-1: %v", err)
	}
	for _, args := range [][]string{{"-data-dir", "-check"}, {"-name", "--listen", "0.0.0.0:1"}} {
		if _, err := ParseArgs(args, io.Discard); err == nil || !strings.Contains(err.Error(), args[0]+" has no value: the flag "+args[1]+" follows it") {
			t.Errorf("%q: %v", args, err)
		}
	}
}

// writeExample writes scripts/rootd.toml: every setting, commented out, with its default.
func writeExample(w io.Writer) error {
	c := DefaultConfig()
	var b strings.Builder
	b.WriteString("# Configuration of rootd: every setting with its default. To change one, remove the # before it.\n" +
		"# Check with: rootd -check -config FILE. This file is generated from cmd/internal/daemon/config.go.\n")
	last := "?"
	for _, s := range allSettings() {
		if s.Section != last {
			last = s.Section
			fmt.Fprintf(&b, "\n# %s\n", s.About)
			if last != "" {
				fmt.Fprintf(&b, "[%s]\n", last)
			}
		}
		fmt.Fprintf(&b, "\n# %s\n#%s = %s\n", s.Help, strings.TrimPrefix(s.Key, last+"."), textTOML(s.Value(&c)))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeReference writes the tables of docs/configuration.md: the settings of a member, and those of the cluster.
func writeReference(w io.Writer) error {
	c := DefaultConfig()
	var b strings.Builder
	last := "?"
	for _, s := range allSettings() {
		if s.Section != last {
			last = s.Section
			title := "[" + last + "]"
			if last == "" {
				title = "Top of the file"
			}
			fmt.Fprintf(&b, "\n### %s\n%s\n\n| key | default | meaning |\n|---|---|---|\n", title, s.About)
		}
		fmt.Fprintf(&b, "| `%s` | `%s` | %s |\n", s.Key, textTOML(s.Value(&c)), s.Help)
	}
	b.WriteString("\n## Settings of the cluster\nThey are in the log and apply to all servers. Change them with `rootctl config set KEY VALUE` while rootd runs.\n\n" +
		"| key | default | meaning |\n|---|---|---|\n")
	for _, k := range fsm.SettingKeys() {
		fmt.Fprintf(&b, "| `%s` | `%s` | %s |\n", k.Key, k.Default, k.Help)
	}
	fmt.Fprintf(&b, "| `%sPREFIX` | | place of the addresses in a prefix, such as `52.37,4.89,25 Amsterdam, NL` |\n", fsm.GeoPrefix)
	_, err := io.WriteString(w, b.String())
	return err
}

// textTOML returns the value behind p as it is written in a configuration file.
func textTOML(p any) string {
	var list []string
	switch p := p.(type) {
	case *bool, *int, *float64:
		return config.Text(p)
	case *[]netip.AddrPort:
		list = config.Texts(*p)
	case *[]geo.Override:
		list = config.Texts(*p)
	default:
		return strconv.Quote(config.Text(p))
	}
	for i := range list {
		list[i] = strconv.Quote(list[i])
	}
	return "[" + strings.Join(list, ", ") + "]"
}

func TestUsualFile(t *testing.T) {
	usual, other := filepath.Join(t.TempDir(), "rootd.toml"), filepath.Join(t.TempDir(), "other.toml")
	if inv, err := parseInvocation(nil, io.Discard, usual); err != nil || inv.File != "" {
		t.Errorf("without the file: %+v, %v", inv, err)
	}
	if err := errors.Join(os.WriteFile(usual, []byte(`name = "usual"`), 0o600), os.WriteFile(other, []byte(`name = "other"`), 0o600)); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string][]string{
		"usual": {"-check"}, "flag": {"-name", "flag"}, "other": {"-config", other}, DefaultConfig().Name: {"-data-dir", "/srv/bob"},
	} {
		if inv, err := parseInvocation(args, io.Discard, usual); err != nil || inv.Config.Name != want {
			t.Errorf("%q: %+v, %v, want the name %q", args, inv, err, want)
		}
	}
}

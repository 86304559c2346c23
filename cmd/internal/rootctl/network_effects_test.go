package rootctl

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

// recordingRootd is a fake rootd without previews, as older versions are. It keeps the JSON of the changes that it gets.
type recordingRootd struct {
	admin.Source
	allOffline
	effect admin.Effect
	made   []string
}

func (s *recordingRootd) record(change any) *admin.Network {
	b, _ := json.Marshal(change) // requests are plain data
	s.made = append(s.made, string(b))
	n := s.home()
	n.Warnings = []string{s.effect.Text}
	return n
}

func (*recordingRootd) home() *admin.Network {
	return &admin.Network{
		ID:   0x8056c2e21c000001,
		Name: "home", Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.20.0.0/24")}}, Records: []string{"nas A 10.20.0.7"},
		Services:     []admin.NetworkService{{Name: "dns", DNS: true, Addresses: []netip.Addr{netip.MustParseAddr("10.20.0.1")}}},
		Tags:         []admin.NetworkTag{{ID: 4, Name: "role"}},
		Capabilities: []admin.NetworkCapability{{ID: 5, Name: "admin"}},
	}
}

func (s *recordingRootd) Networks(context.Context) ([]admin.Network, error) {
	return []admin.Network{*s.home()}, nil
}

func (s *recordingRootd) ShowNetwork(context.Context, vl2.NetworkID) (*admin.Network, error) {
	return s.home(), nil
}

func (s *recordingRootd) CreateNetwork(_ context.Context, c *admin.Change) (*admin.Network, error) {
	return s.record(c), nil
}

func (s *recordingRootd) ChangeNetwork(_ context.Context, c *admin.Change) (*admin.Network, error) {
	return s.record(c), nil
}

func (s *recordingRootd) DeleteNetwork(_ context.Context, id vl2.NetworkID) (*admin.Network, error) {
	return s.record(id), nil
}

func (s *recordingRootd) ChangeDevices(_ context.Context, c *admin.DeviceChanges) ([]admin.Device, error) {
	s.record(c)
	return []admin.Device{{Address: c.Devices[0].Address}}, nil
}

func (*recordingRootd) Devices(context.Context, vl2.NetworkID, string, func(*admin.Device) error) error {
	return nil
}

// previewingRootd has previews, in which every change removes the routes and has one effect.
type previewingRootd struct{ recordingRootd }

func (s *previewingRootd) PreviewChange(context.Context, *admin.Proposal) (*admin.ChangePreview, error) {
	p := &admin.ChangePreview{Before: s.home(), After: s.home(), Effects: []admin.Effect{s.effect}}
	p.After.Routes = nil
	return p, nil
}

func (s *previewingRootd) NetworkFlaws(context.Context, vl2.NetworkID) ([]admin.Effect, error) {
	return []admin.Effect{s.effect}, nil
}

func newPreviewingRootd() *previewingRootd {
	return &previewingRootd{recordingRootd{effect: admin.Effect{Text: "the laptop loses its address"}}}
}

// networkCommands serves a source, and returns a function that runs "rootctl network" against it. "|" separates the arguments.
func networkCommands(t *testing.T, source admin.Source) func(args string, stdin io.Reader, stderr io.Writer) (code int, out string) {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	l, err := admin.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- admin.NewServer(source, slog.New(slog.DiscardHandler)).Run(t.Context(), l) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return func(args string, stdin io.Reader, stderr io.Writer) (int, string) {
		var out strings.Builder
		e := &env{stdin: stdin, stdout: &out, stderr: stderr, getenv: func(string) string { return "" }, now: time.Now}
		if stdin == nil {
			e.stdin, e.stderr = strings.NewReader("accept;"), &out
		}
		code := run(t.Context(), e, slices.Concat([]string{"network"}, strings.Split(args, "|"), []string{"--socket", socket}))
		e.rootd().Close()
		return code, out.String()
	}
}

// TestDryRunChangesNothing also runs each command against a rootd that has no previews, which must not take a dry run for a change.
func TestDryRunChangesNothing(t *testing.T) {
	s, old := newPreviewingRootd(), new(recordingRootd)
	network, oldNetwork := networkCommands(t, s), networkCommands(t, old)
	for _, args := range []string{
		"create|lab", "set|home|--mtu|1400", "delete|home", "rules|set|home|-",
		"device|authorize|home|aa00000001", "device|deauthorize|home|aa00000001", "device|name|home|aa00000001|nas",
		"device|set|home|aa00000001|--bridge", "device|forget|home|aa00000001",
		"service|add|home|web|--to|10.0.0.5:443", "service|set|home|dns|--resolver|9.9.9.9", "service|remove|home|dns",
		"record|add|home|www A 10.20.0.8", "record|remove|home|nas",
	} {
		code, out := network(args+"|--dry-run", nil, nil)
		if code != exitOK || !strings.Contains(out, "warning: "+s.effect.Text) || !strings.HasSuffix(out, "(--dry-run).\n") {
			t.Errorf("%s --dry-run: exit code %d\n%s", args, code, out)
		}
		if code, out := oldNetwork(args+"|--dry-run", nil, nil); code != exitFailed || !strings.Contains(out, "versions") {
			t.Errorf("%s --dry-run with an older rootd: exit code %d\n%s", args, code, out)
		}
	}
	if made := slices.Concat(s.made, old.made); len(made) > 0 {
		t.Errorf("dry runs have made changes: %s", made)
	}
}

// TestEveryNetworkChangeHasDryRun fails for a new command that neither only reads nor has --dry-run.
func TestEveryNetworkChangeHasDryRun(t *testing.T) {
	reads := []string{"list", "show", "explain", "export", "why", "history", "install"} // install prints a script
	commands := newNetwork(&env{}).Commands()
	for i := 0; i < len(commands); i++ {
		c := commands[i]
		if c.Name() != "controller" { // controllers are identities, and only one without networks can be removed
			commands = append(commands, c.Commands()...)
		}
		if !c.HasSubCommands() && !slices.Contains(reads, c.Name()) && c.Flag("dry-run") == nil {
			t.Errorf("%s has no --dry-run", c.CommandPath())
		}
	}
}

func TestScriptsGetWarnings(t *testing.T) {
	s := newPreviewingRootd()
	network := networkCommands(t, s)
	for args, want := range map[string]string{
		"set|home|--route|192.168.7.0/24 via 10.20.0.5": "hint: --route replaces all routes; --add-route",
		"create|lab":                    "created",
		"device|forget|home|aa00000001": "forgotten",
	} {
		s.made = nil
		code, out := network(args, nil, nil)
		if code != exitOK || len(s.made) != 1 || strings.Count(out, "warning: "+s.effect.Text) != 1 || !strings.Contains(out, want) {
			t.Errorf("%s: exit code %d, %d changes; want one change, one warning and %q in\n%s", args, code, len(s.made), want, out)
		}
	}
	if _, out := network("show|home", nil, nil); !strings.Contains(out, "! "+s.effect.Text) {
		t.Errorf("show lacks the flaw:\n%s", out)
	}
}

// TestItemFlags: the request has only the item, so that rootd decides. A leading "!" marks a refusal.
func TestItemFlags(t *testing.T) {
	s := newPreviewingRootd()
	network := networkCommands(t, s)
	const device = "device|set|home|aa00000001|"
	for args, want := range map[string][]string{
		"set|home|--add-route|192.168.7.0/24 via 10.20.0.5":   {`"set":["add"]`, `"add":{"routes":[{"target":"192.168.7.0/24"`},
		"set|home|--remove-pool|10.0.0.1-10.0.0.9":            {`"set":["remove"]`, `"remove":{"pools":[{"first":"10.0.0.1"`},
		"set|home|--dns-domain|corp.lan|--add-dns|9.9.9.9":    {`"set":["add","dns.domain"]`, `"corp.lan"`, `"dns_servers":["9.9.9.9"]`},
		"set|home|--add-assign|ipv6|--remove-assign|6plane":   {`["assign.sixplane","assign.ipv6"]`, `"ipv6":true`, `"sixplane":false`},
		device + "--add-tag|role=2|--remove-capability|admin": {`"add":{"tags":[{"id":4,"value":2}]}`, `"remove":{"capabilities":[5]}`},
		device + "--remove-tag|role|--add-address|10.20.0.9":  {`"remove":{"tags":[{"id":4,`, `"add":{"addresses":["10.20.0.9"]}`},

		"set|home|--add-route||--mtu|1400":      {"!--add-route has an empty value"},
		"set|home|--add-dns|corp.lan":           {"!is not an IP address"},
		"set|home|--dns|10.20.0.533":            {"!neither a DNS domain"},
		"set|home|--dns|corp.lan,10.20.0.53:53": {"!without a port"},
		"set|home|--dns-domain|10.20.0.53":      {"!an IP address, not a DNS domain"},
		device + "--remove-tag|role=2":          {"!only the name"},
	} {
		s.made = nil
		code, out := network(args, nil, nil)
		for _, text := range want {
			refusal, refused := strings.CutPrefix(text, "!")
			if refused && (code != exitUsage || len(s.made) > 0 || !strings.Contains(out, refusal)) {
				t.Errorf("%s: exit code %d, sent %s; want a refusal with %q in\n%s", args, code, s.made, refusal, out)
			}
			if !refused && !strings.Contains(strings.Join(s.made, ""), text) {
				t.Errorf("%s: sent %s, want %s\n%s", args, s.made, text, out)
			}
		}
	}
}

func TestExitCodeForAnUnknownTag(t *testing.T) {
	network := networkCommands(t, newPreviewingRootd())
	for flag, want := range map[string]int{"--tag": 1, "--add-tag": exitUsage} {
		if code, out := network("device|set|home|aa00000001|"+flag+"|colour=2", nil, nil); code != want {
			t.Errorf("%s: exit code %d, want %d\n%s", flag, code, want, out)
		}
	}
}

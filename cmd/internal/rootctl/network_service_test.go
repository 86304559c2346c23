package rootctl

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

type networks = admin.Networks

// oneNetwork is a fake rootd with one network. It simulates a concurrent edit before each of the first changes; others is their number.
type oneNetwork struct {
	admin.Source
	networks
	n       admin.Network
	changes int
	others  int
}

func (s *oneNetwork) Status(context.Context) (*admin.Status, error) {
	return &admin.Status{Address: s.n.ID.Controller()}, nil
}

func (s *oneNetwork) Networks(context.Context) ([]admin.Network, error) {
	return []admin.Network{s.n}, nil
}

func (s *oneNetwork) ChangeNetwork(_ context.Context, c *admin.Change) (*admin.Network, error) {
	if s.others > 0 {
		s.others--
		s.n.Revision++
	}
	if c.Revision != s.n.Revision {
		return nil, admin.Refuse("", "it was changed meanwhile", "")
	}
	for i := range c.Services {
		if len(c.Services[i].Addresses) == 0 {
			c.Services[i].Addresses = []netip.Addr{netip.AddrFrom4([4]byte{10, 20, 0, byte(i + 1)})}
		}
	}
	for _, what := range c.Set {
		switch what {
		case "services":
			s.n.Services = c.Services
		case "records":
			s.n.Records = c.Records
		case "service_tags":
			s.n.ServiceTags = c.ServiceTags
		case "resolvers":
			s.n.Resolvers = c.Resolvers
		case "suffix_resolvers":
			s.n.SuffixResolvers = c.SuffixResolvers
		case "shared_domain":
			s.n.SharedDomain = c.SharedDomain
		}
	}
	s.n.Revision++
	s.changes++
	n := s.n
	return &n, nil
}

// TestServiceCommands checks that a repeated command changes nothing. A command that conflicts with an existing service prints how to
// change that service.
func TestServiceCommands(t *testing.T) {
	noDNS, err := admin.ParseRules([]byte("drop ipprotocol udp and dport 53 and ipdest 10.20.0.1/32;\naccept;"))
	if err != nil {
		t.Fatal(err)
	}
	s := &oneNetwork{others: 2, n: admin.Network{ID: 0x8056c2e21c000001, Revision: 7, NetworkSettings: admin.NetworkSettings{
		Name: "home", DNS: admin.DNS{Domain: "home.zt", Servers: []netip.Addr{netip.MustParseAddr("10.20.0.1")}},
		Routes: []admin.NetworkRoute{{Target: netip.MustParsePrefix("10.20.0.0/24")}}, Rules: noDNS.Rules,
		Tags: []admin.NetworkTag{{ID: 7, Name: "role", Values: []admin.TagValue{{Name: "server", Value: 1}}}},
	}}}
	socket := filepath.Join(t.TempDir(), "s")
	l, err := admin.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error)
	go func() { done <- admin.NewServer(s, slog.New(slog.DiscardHandler)).Run(ctx, l) }()
	defer func() {
		stop()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	for _, c := range []struct {
		args, want string
		changes    int
	}{
		{"service list home", "no services", 0},
		{"service add home dns", "dns answers at 10.20.0.1", 1},
		{"service add home DNS", "already exists", 0},
		{"service add home dns --resolver 9.9.9.9", "!hint: to change them: rootctl network service set home dns --resolver 9.9.9.9\n", 0},
		{"service set home dns --resolver 9.9.9.9", "others from 9.9.9.9:53", 1},
		{"service set home dns --shared-domain", "names in home.zt (shared), others from 9.9.9.9:53\n", 1},
		{"service add home dns --shared-domain", "already exists", 0},
		{"service set home dns --resolver off", "!a shared domain needs a resolver", 0},
		{"service set home dns --resolver Corp.test=10.20.0.9 --shared-domain=false", "home.zt, others from corp.test=10.20.0.9:53\n", 1},
		{"service add home dns --resolver corp.test=10.20.0.9", "already exists", 0},
		{"service install home", `"~corp.test"`, 0},
		{"service set home dns --resolver off", "names in home.zt\n", 1},
		{"service set home dns --tag role=server", "names in home.zt (tags role=server)", 1},
		{"service add home dns --tag role=server", "already exists", 0},
		{"service add home dns --tag role=2", "!service set home dns --tag role=2", 0},
		{"service set home dns --tag team=lab", "!the network has no tag team", 0},
		{"service set home dns --tag none", "names in home.zt\n", 1},
		{"service install home", `domains='"home.zt" "~0.20.10.in-addr.arpa"'`, 0},
		{"service set home dns", "!name what to change", 0},
		{"service add home web", "!--to is missing", 0},
		{"service add home web --to 10.0.0.5:443 --to 10.1.0.5:443/tcp@fra1", "connect to web.home.zt", 1},
		{"service add home web --to 10.1.0.5:443/tcp@fra1 --to 10.0.0.5:443", "already exists", 0},
		{"service add home web --to 10.20.0.9:443", "!set home web --to 10.20.0.9:443", 0},
		{"service set home web --to 80=10.20.0.9:8080 --proxy-protocol", "80=10.20.0.9:8080 (PROXY protocol)\n", 1},
		{"service set home web --resolver 9.9.9.9", "!--resolver is for the DNS server", 0},
		{"service set home ftp --to 10.0.0.5:21", "!has no service ftp\nhint: it has dns, web", 0},
		{"service list home", "web   10.20.0.2  80=10.20.0.9:8080 (PROXY protocol)", 0},
		{"rules explain home web dns udp/53 tcp/53", "udp/53  no      sender: drop, rule 4\ntcp/53  yes     receiver: accept, rule 5", 0},
		{"service remove home web ftp", "removed service web at 10.20.0.2\nnetwork home has no service ftp", 1},
		{"service remove home web", "has no service web", 0},
		{"record add home nas A 10.0.0.7", "added nas.home.zt A 10.0.0.7", 1},
		{"record add home nas  A\t10.0.0.7", "already exists", 0},
		{"record add home NAS.home.zt A 10.0.0.7", "already exists", 0},
		{"record remove home ", "there is no record", 0},
		{"record add home www.home.zt CNAME nas.home.zt", "added www.home.zt CNAME nas.home.zt.\n", 1},
		{"record remove home www A", "there is no record", 0},
		{"record remove home www CNAME nas", "removed www.home.zt CNAME nas.home.zt", 1},
		{"record add home _dmarc TXT v=DMARC1;  p=none", `added _dmarc.home.zt TXT "v=DMARC1;  p=none"`, 1},
		{"record remove home _dmarc.home.zt", "removed _dmarc TXT", 1},
		{"record add home nas A 10.0.0.8", "added", 1},
		{"record remove home NAS a 10.0.0.8", "removed nas A 10.0.0.8", 1},
		{"record list home", "nas A 10.0.0.7\n", 0},
		{"record remove home nas", "removed nas A 10.0.0.7", 1},
		{"record remove home nas", "there is no record nas", 0},
		{"service remove home dns", "removed", 1},
		{"service install home", "!has no DNS service", 0},
		{"record add home www CNAME nas", "no DNS server yet: rootctl network service add home dns", 1},
	} {
		before := s.changes
		var out strings.Builder
		e := &env{stdin: strings.NewReader(""), stdout: &out, stderr: &out, getenv: func(string) string { return "" }, now: time.Now}
		code := run(t.Context(), e, slices.Concat([]string{"network"}, strings.Split(c.args, " "), []string{"--socket", socket}))
		want, refused := strings.CutPrefix(c.want, "!")
		if refused != (code != exitOK) || !strings.Contains(out.String(), want) || s.changes-before != c.changes {
			t.Errorf("%s: exit code %d, %d changes\n%swant %s", c.args, code, s.changes-before, out.String(), want)
		}
	}
}

package policy

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	model "github.com/rootd/rootd/transport/vl2/policy/policytest"
)

// sitesPolicy has the shape of the largest of six public policies of users of Tailscale and Headscale.
const sitesPolicy = `everybody reaches 10.1.9.0/24 on tcp/443, udp/443, icmp
group=ops, group=dev, group=data, group=support, group=sales reach 10.1.1.1, 10.2.1.1, 10.3.1.1, 10.4.1.1, 10.5.1.1 on tcp/443, udp/443, icmp
group=ops, group=dev, group=design reach 10.1.2.0/24, 10.2.2.0/24, 10.3.2.0/24, 10.4.2.0/24, 10.5.2.0/24 on tcp/443, udp/443, icmp
group=ops, group=dev, group=design reach 10.1.3.0/24, 10.2.3.0/24, 10.3.3.0/24, 10.4.3.0/24, 10.5.3.0/24 on tcp/443, udp/443, icmp
group=ops, group=dev, group=data, group=design reach 10.1.4.0/24, 10.2.4.0/24, 10.3.4.0/24, 10.4.4.0/24, 10.5.4.0/24 on tcp/5432, udp/5432, icmp
group=ops, group=dev, group=data reach 10.1.5.0/24, 10.2.5.0/24, 10.3.5.0/24, 10.4.5.0/24, 10.5.5.0/24 on tcp/6379, udp/6379, icmp
group=ops reach internet
`

const gatewayAddress vl1.Address = 0x20_0000_0000

func sitesNetwork() *Network {
	n := &Network{Subnets: []netip.Prefix{netip.MustParsePrefix("100.80.0.0/16")}}
	for _, target := range []string{"10.0.0.0/12", "0.0.0.0/0"} {
		n.Routes = append(n.Routes, Route{Target: netip.MustParsePrefix(target), Through: []vl1.Address{gatewayAddress}})
	}
	return n
}

func mostRules(t *testing.T, acl *ACL, devices []*Device) (most int) {
	t.Helper()
	for _, d := range devices {
		all, unfit := acl.RulesOf(d)
		if unfit != nil {
			t.Fatalf("%s does not fit into the rules of %s", unfit, d)
		}
		most = max(most, len(all))
	}
	return most
}

// TestSitesFitTenTimes gives each copy other ranges and ports, so that no two sentences can be joined. One device is in all groups.
func TestSitesFitTenTimes(t *testing.T) {
	devices := []*Device{{Address: gatewayAddress}, {Groups: []string{"ops", "dev", "data", "support", "sales", "design"}}}
	var tenTimes strings.Builder
	for i := range 10 {
		var changes []string
		for site := 1; site <= 5; site++ {
			changes = append(changes, fmt.Sprintf("10.%d.", site), fmt.Sprintf("10.%d.%d", site, i+1))
		}
		for _, port := range []int{443, 5432, 6379} {
			changes = append(changes, fmt.Sprint("/", port), fmt.Sprint("/", port+2*i))
		}
		tenTimes.WriteString(strings.NewReplacer(changes...).Replace(sitesPolicy))
	}
	once := mostRules(t, resolve(t, sitesPolicy, sitesNetwork()), devices)
	ten := mostRules(t, resolve(t, tenTimes.String(), sitesNetwork()), devices)
	t.Logf("figure: the largest configuration has %d rules, and %d for ten times the sentences", once, ten)
}

// TestFirmFits has 500 people with two devices each, in 25 departments, with 40 servers and 100 sentences.
func TestFirmFits(t *testing.T) {
	devices := []*Device{{Address: gatewayAddress}}
	for i := range model.People {
		devices = append(devices, &Device{Owner: model.Person(i)}, &Device{Owner: model.Person(i)})
	}
	for i := range model.Servers {
		devices = append(devices, &Device{Name: fmt.Sprint("server", i)})
	}
	acl, err := save(model.Firm(rand.New(rand.NewPCG(1, 0))), sitesNetwork(), devices)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("figure: the largest configuration has %d rules and %d tags", mostRules(t, acl, devices), len(acl.TagsOf(devices[1])))
}

// TestRulesThatDoNotFit: a device that gets into too many sentences after the policy was saved loses the last ones, and gains nothing.
func TestRulesThatDoNotFit(t *testing.T) {
	acl := resolve(t, lines(400, "pc%d reaches nas on tcp/%[1]d"), office())
	nas := &Device{Name: "nas"}
	all, unfit := acl.RulesOf(nas)
	if unfit == nil || len(all) > vl2.MaxRules || len(all) < vl2.MaxRules-10 {
		t.Fatalf("%d rules, without %v", len(all), unfit)
	}
	fitting, _ := acl.build(acl.Entries[:unfit.Line-1], nas)
	if string(vl2.AppendRules(nil, fitting)) != string(vl2.AppendRules(nil, all)) {
		t.Error("the rules are not those of the lines before")
	}
	want := fmt.Sprintf("line %d, column 1: with this line, nas needs more than the 1024 rules", unfit.Line)
	if err := acl.CheckSize(slices.Values([]*Device{nas})); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%v, want %q", err, want)
	}
}

// TestNoTextTakesMuchMemory samples the heap while the largest texts of several shapes are saved, in a network with the most routes.
func TestNoTextTakesMuchMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("it takes seconds")
	}
	fill := func(head, line string) string {
		return head + strings.Repeat(line, min((MaxText-len(head))/len(line), MaxSentences))
	}
	list := func(count int, format string) string {
		return strings.ReplaceAll(strings.TrimSpace(lines(count, format)), "\n", ",")
	}
	internet := strings.Repeat("internet,", 199) + "internet"
	for name, text := range map[string]string{
		"long lists":      fill("", internet+" reaches "+internet+" on tcp/1, udp/1, icmp\n"),
		"many gateways":   fill("", "0.0.0.0/0 reach 0.0.0.0/0 on icmp\n"),
		"gateway pairs":   strings.Repeat("0.0.0.0/0 reach 0.0.0.0/0 on icmp\n", 60),
		"a large range":   fill("range r is "+list(3000, "2001::%d:1")+"\n", "r reach r\n"),
		"two large sides": "range r is " + list(3000, "2001::%d:1") + "\nr reach r\n",
		"many ports":      fill("ports p is "+list(4000, "tcp/%d1")+"\n", "* reach * on p\n"),
		"many names":      fill("", list(50, "%d")+" reach *\n"),
	} {
		n := &Network{Subnets: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16"), netip.MustParsePrefix("fd00::/64")}}
		for i := range byte(124) {
			target := netip.PrefixFrom(netip.AddrFrom4([4]byte{20, 2 * i}), 16)
			n.Routes = append(n.Routes, Route{Target: target, Through: []vl1.Address{gatewayAddress, vl1.Address(i) + 1}})
		}
		for _, target := range []string{"0.0.0.0/0", "::/0"} {
			n.Routes = append(n.Routes, Route{Target: netip.MustParsePrefix(target), Through: []vl1.Address{gatewayAddress}})
		}
		peak := peakHeap(func() {
			if acl, err := tryResolve(text, n); err == nil {
				_ = acl.CheckSize(slices.Values([]*Device{{Address: gatewayAddress}})) // any result will do
				_, _ = acl.CompareLevel5(text)
			}
		})
		t.Logf("figure: %s: %d MB", name, peak>>20)
		if peak > 50<<20 {
			t.Errorf("%s: a text of %d bytes takes %d MB", name, len(text), peak>>20)
		}
	}
}

// peakHeap returns by how much the live heap grows while f runs.
func peakHeap(f func()) (peak int64) {
	// f also runs between a collection and the reading, for long if there is only one processor. This limits its garbage meanwhile.
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	live := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before, done := live(), make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	for {
		select {
		case <-done:
			return peak
		default:
			peak = max(peak, live()-before)
		}
	}
}

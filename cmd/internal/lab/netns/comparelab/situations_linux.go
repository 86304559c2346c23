package comparelab

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/internet"
)

// situation is a row of the comparison.
type situation struct {
	name, about string
	layout
	run func(*world) // starts with a root that has an empty network, and no client that runs

	mayFail   bool // no root can help in all of it
	runsAlone bool // it creates many interfaces, and all namespaces share the lock for that
	onlyRootd bool // ZeroTier's controller lacks the feature, or cannot serve so many devices on a small machine
}

// A client does most things only at a check every 5 s, so a time that depends on one check can differ by that much.
var (
	firstAnswer = measure{"s to the first answer", 6, 1}
	backAgain   = measure{"s until pings pass again", 6, 1}
	newSettings = measure{"s to a large configuration", 6, 1}
	allJoined   = measure{"s until all are configured", 11, 1}
	allFound    = measure{"s until all have heard it", 6, 1}
	transferred = measure{"s for 5 MB", 10, 1}
	shutOut     = measure{"s until it is out", 2, 1}
	lostPings   = measure{"lost pings", 0, 0}
	lostLarge   = measure{"lost large pings of 25", 2, 0} // an ICMP error costs the packet that caused it
	notDirect   = measure{"stays relayed", 0, 0}
	missed      = measure{"missed devices", 0, 0}
	packets     = measure{"other packets", 200, 0}
)

// cpuTime is what a bystander spends in the minute after a command that revokes so many devices.
func cpuTime(revoked int) measure {
	const (
		usual         = 1     // seconds, for the pings and a new configuration
		perMinute     = 1000  // the revocations that a client gets at most
		perRevocation = 0.013 // seconds, in which a client on a slow machine checks a signature
	)
	return measure{"CPU time, s", usual + perRevocation*float64(min(revoked, perMinute)), 1}
}

func situations() []situation {
	return slices.Concat(narrowLinks(), addressesAndNATs(), changesAndOutages(), tools(), bulkWork())
}

func narrowLinks() (all []situation) {
	for _, way := range []string{"ipv4", "ipv6", "tcp"} {
		for _, mtu := range []int{1280, 1400, 1492} {
			s := situation{
				name: fmt.Sprint(way, "-", mtu), about: fmt.Sprintf("a relayed device on a link of %d bytes", mtu), run: (*world).sendLarge,
				relayed: true, subject: link{mtu: mtu, ipv6: way == "ipv6", noIPv4: way == "ipv6", tcp: way == "tcp"},
			}
			all = append(all, s)
			s.name, s.about, s.subject.noICMP = s.name+"-no-icmp", "the same without ICMP errors", true
			const largestIPv6 = 1480 // a client's own, which it cannot make smaller without an ICMP error
			s.mayFail = way == "ipv6" && mtu < largestIPv6
			all = append(all, s)
		}
	}
	for _, way := range []string{"ipv4", "ipv6"} {
		all = append(all, situation{
			name: "members-" + way + "-1280", about: "the way between two members loses packets above 1,280 bytes", run: (*world).sendLarge,
			relayed: true, members: &memberLink{ipv6: way == "ipv6", mtu: 1280},
		})
	}
	return all
}

func addressesAndNATs() []situation {
	meet := (*world).meet
	strict := link{nat: internet.Strict}
	return []situation{
		{name: "nat", about: "two devices behind ordinary NATs", run: meet},
		{name: "nat-strict", about: "both NATs take random ports", run: meet, subject: strict, partner: strict},
		{name: "nat-counting", about: "one NAT counts its ports", run: meet, subject: link{nat: internet.Counting}},
		{name: "nat-double", about: "an ordinary NAT behind a strict one", run: meet, subject: link{nat: internet.Double}},
		{name: "carrier-hairpin", about: "two homes behind one carrier's NAT", run: meet, carrier: true, hairpin: true},
		{name: "carrier-no-hairpin", about: "the same without a hairpin", run: meet, carrier: true},
		{name: "ipv6-to-ipv4", about: "devices of different families", run: meet, subject: link{ipv6: true, noIPv4: true}},
		{name: "second-address", about: "the planet names the server's second address", run: meet, secondAddress: true},
		{name: "office", about: "50 new devices start behind one address", run: (*world).openOffice, carrier: true},
		{
			name: "many-addresses", about: "a relayed device with ten local addresses and both families", run: (*world).useManyAddresses,
			relayed: true, subject: link{ipv6: true},
		},
		{
			name: "idle", about: "a device is called after 70 s behind a NAT that forgets after 30 s", run: (*world).callIdle,
			subject: link{nat: internet.Forgetful},
		},
	}
}

func changesAndOutages() []situation {
	relayed := layout{relayed: true}
	return []situation{
		{name: "authorize", about: "a device that waits is authorized", run: (*world).authorizeLater},
		{name: "block", about: "a device with a direct path is blocked", run: (*world).blockOne},
		{name: "lost-push", about: "the root's packets get lost for 2 s at a change", run: (*world).losePush, layout: relayed},
		{name: "transfer", about: "a relayed TCP connection", run: (*world).transfer, layout: relayed},
		{name: "new-address", about: "the router of a relayed device gets another address", run: (*world).renumber, layout: relayed},
		{name: "client-restart", about: "a relayed client restarts", run: (*world).restartClient, layout: relayed},
		{name: "root-restart", about: "the root restarts under relayed devices", run: (*world).restartRoot, layout: relayed},
		{name: "uplink-outage", about: "the server's uplink is down for 70 s", run: (*world).cutUplink, layout: relayed},
		{name: "networks-60", about: "a device joins 60 networks at once", run: (*world).joinMany, runsAlone: true},
	}
}

func tools() []situation {
	others := layout{hasOthers: true}
	group := func(text string) []netip.Addr { return []netip.Addr{netip.MustParseAddr(text)} }
	var groups []netip.Addr
	for i := range byte(50) { // a client on Linux reads only the first 4 KiB of the kernel's list
		groups = append(groups, netip.AddrFrom4([4]byte{239, 1, 1, i + 1}))
	}
	return []situation{
		{name: "sweep-254", about: "ARP for 254 addresses, as from fping", run: sweep(254, 10*time.Millisecond), layout: others},
		{name: "sweep-1000", about: "ARP for 1,000 addresses in a second", run: sweep(1000, time.Millisecond), layout: others},
		{name: "broadcast", about: "discovery by broadcast", run: discover(group("10.100.255.255")), layout: others},
		{name: "mdns-ipv4", about: "discovery by multicast", run: discover(group("224.0.0.251")), layout: others},
		{name: "mdns-ipv6", about: "the same in IPv6", run: discover(group("ff02::fb")), layout: others},
		{name: "groups-50", about: "devices listen to 50 multicast groups", run: discover(groups), layout: others},
		{
			name: "broadcast-300", about: "a broadcast to 300 devices, with a multicast limit above that",
			run: discover(group("10.100.255.255")), hasOthers: true, crowd: 300,
		},
		{name: "devices-3000", about: "a monitor among 3,000 devices", run: (*world).monitor, crowd: 3000, onlyRootd: true},
	}
}

func bulkWork() (all []situation) {
	for _, size := range []int{100, 1000, 10_000} {
		for _, job := range bulkJobs {
			all = append(all, situation{
				name: fmt.Sprint("bulk-", job.name, "-", size), about: fmt.Sprintf(job.about, size), run: job.measure,
				crowd: size, hasFar: true, hasOthers: job.shutsOut, onlyRootd: size > 100 || job.onlyRootd,
			})
		}
	}
	return append(all, situation{
		name: "first-policy-10000", about: "10000 devices get their first policy", run: firstPolicy.measure,
		crowd: 10_000, hasFar: true, onlyRootd: true,
	})
}

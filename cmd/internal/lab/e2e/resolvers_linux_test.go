package e2e_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
)

// ownDNS is an office whose devices ask the service dns.
type ownDNS struct {
	*office
	service string // its address
}

func inOfficeWithDNS(t *testing.T, f func(*ownDNS)) {
	t.Helper()
	testenv.Program(t, "dnsmasq")
	testenv.Program(t, "dig")
	inOffice(t, func(o *office) {
		f(&ownDNS{o, regexp.MustCompile(`\d+(\.\d+){3}`).FindString(o.ctl("network service list home"))})
	})
}

// startDNSMasq starts a resolver that has an address for each name in example.org, and no upstream.
func startDNSMasq(c *container, address, flags string) {
	c.must("dnsmasq --conf-file=/dev/null --user=root --pid-file=/run/dnsmasq.pid --no-resolv --no-hosts --local-ttl=0 "+
		"--log-queries --log-facility=/run/dnsmasq.log --address=/example.org/%s %s", address, flags)
}

func (o *ownDNS) dig(arguments string) string {
	return fmt.Sprintf("dig +time=6 +tries=1 @%s %s", o.service, arguments)
}

// finds waits until both devices get an address for a name, and then expects it for each of several queries.
func (o *ownDNS) finds(name, address string) {
	o.Helper()
	pattern := `(?m)^` + regexp.QuoteMeta(address) + `$`
	for _, c := range []*container{o.laptop, o.tablet} {
		c.await(pattern, o.dig("+short "+name))
		for _, flags := range []string{"+notcp", "+tcp", "+notcp"} {
			c.says(pattern, o.dig("+short "+flags+" "+name))
		}
	}
}

// awaitProblem waits until each member reports a problem.
func (o *ownDNS) awaitProblem(pattern string) {
	o.Helper()
	for _, m := range o.members {
		m.await(pattern, o.rootctl()+" status || true")
	}
}

func (o *ownDNS) awaitNoProblem() {
	o.Helper()
	for _, m := range o.members {
		m.until("%s status >/run/status || true; [ -s /run/status ] && ! grep 'does not reach' /run/status", o.rootctl())
	}
}

func (o *ownDNS) setPolicy(sentences ...string) string {
	o.Helper()
	return o.members[0].must("echo '%s' | %s network policy set home - --yes", strings.Join(sentences, "\n"), o.rootctl())
}

// TestResolverInsideTheNetwork runs dnsmasq on a device, and on a machine behind two gateways.
func TestResolverInsideTheNetwork(t *testing.T) {
	inOfficeWithDNS(t, func(o *ownDNS) {
		big := "--txt-record=big.example.org," + strings.Repeat(strings.Repeat("x", 200)+",", 9) + "end"
		startDNSMasq(o.pi1, "81.0.0.80", big)
		startDNSMasq(o.printer, "81.0.0.81", big+" --address=/corp.test/192.168.7.9")
		device := o.addressOf(o.pi1)

		o.ctl("network service set home dns --resolver " + device + " --resolver corp.test=" + printerIP)
		o.finds("www.example.org", "81.0.0.80")
		o.finds("intranet.corp.test", "192.168.7.9")
		o.tablet.says(`"end"`, o.dig("+short big.example.org TXT")) // the resolver is asked by TCP
		o.awaitNoProblem()

		printed := o.setPolicy("everybody reaches dns", "dns reaches "+printerIP+" on dns")
		if lacks := "dns reaches pi1 on udp/53"; !strings.Contains(printed, lacks) {
			t.Errorf("the command does not name the sentence %q:\n%s", lacks, printed)
		}
		o.awaitProblem("the policy lacks the sentence: dns reaches pi1 on udp/53")
		o.laptop.says("SERVFAIL", o.dig("www.example.org"))
		o.finds("intranet.corp.test", "192.168.7.9")
		o.setPolicy("everybody reaches dns", "dns reaches pi1 and "+printerIP+" on dns")
		o.finds("www.example.org", "81.0.0.80")
		o.awaitNoProblem()

		endProcess(o.pi1, "/run/dnsmasq.pid", "KILL")
		o.laptop.says("SERVFAIL", o.dig("www.example.org"))
		o.memberOf(o.laptop).await("does not reach the resolver "+device+":53", o.rootctl()+" status || true")

		if printed := o.ctl("network service set home dns --resolver 192.168.7.51"); !strings.Contains(printed, "lacks the sentence") {
			t.Errorf("no warning about a resolver that the policy cuts off:\n%s", printed)
		}
		o.ctl("network service set home dns --resolver " + printerIP)
		o.finds("www.example.org", "81.0.0.81")
		o.tablet.says(`"end"`, o.dig("+short big.example.org TXT"))
		o.plug(o.pi1, false)
		o.awaitState("pi1", "down")
		o.finds("www.example.org", "81.0.0.81")
		o.awaitNoProblem()
	})
}

// TestTargetInsideTheNetwork forwards TCP and UDP to a device and to a machine behind a gateway.
func TestTargetInsideTheNetwork(t *testing.T) {
	inOfficeWithDNS(t, func(o *ownDNS) {
		startDNSMasq(o.pi2, "81.0.0.80", "")
		startDNSMasq(o.printer, "81.0.0.81", "")
		for name, target := range map[string][2]string{"near": {o.addressOf(o.pi2), "81.0.0.80"}, "far": {printerIP, "81.0.0.81"}} {
			printed := o.ctl(fmt.Sprintf("network service add home %s --to %s:53", name, target[0]))
			forwarded := &ownDNS{o.office, regexp.MustCompile(`answers at ([\d.]+)`).FindStringSubmatch(printed)[1]}
			forwarded.finds("www.example.org", target[1])
		}
		o.awaitNoProblem()
		endProcess(o.printer, "/run/dnsmasq.pid", "KILL")
		o.awaitProblem("does not reach the target " + printerIP + ":53: connection refused")
	})
}

// TestSharedDomain gives the network a public domain. Its resolver has some names in it, and sends all others back to rootd.
func TestSharedDomain(t *testing.T) {
	inOfficeWithDNS(t, func(o *ownDNS) {
		o.ctl("portal set zt.example.com --no-acme")
		printed := o.ctl("network set home --dns example.com --dns " + o.service + " --yes")
		if !strings.Contains(printed, "--shared-domain") {
			t.Errorf("no warning about the public names:\n%s", printed)
		}
		o.finds("tablet.example.com", o.addressOf(o.tablet))
		o.laptop.says("NXDOMAIN", o.dig("www.example.com"))
		o.laptop.says(`(?m)^81\.0\.0\.1$`, o.dig("+short zt.example.com"))

		o.invite(o.pi1, "--gateway "+officeLAN+" --site-to-site")
		o.printer.must("ip route add %s via 192.168.7.11", o.service)
		for resolver, address := range map[*container]string{o.pi2: o.addressOf(o.pi2), o.printer: printerIP} {
			startDNSMasq(resolver, "81.0.0.80", "--host-record=www.example.com,81.0.0.82 --server=/example.com/"+o.service)
			o.ctl("network service set home dns --shared-domain --resolver " + address)
			o.finds("www.example.com", "81.0.0.82")
			o.finds("tablet.example.com", o.addressOf(o.tablet))
			o.laptop.says(`(?m)^81\.0\.0\.1$`, o.dig("+short zt.example.com"))
			resolver.await(regexp.QuoteMeta(o.addressOf(o.laptop)), "dig +short +time=2 +tries=1 @127.0.0.1 laptop.example.com")
			for i, c := range []*container{o.laptop, o.tablet} {
				name := fmt.Sprintf("unknown%d.example.com", i)
				c.says("NXDOMAIN", o.dig(name)) // a loop would end with SERVFAIL, after its timeout
				resolver.says(`^[123]\n$`, "grep -c 'forwarded "+name+"' /run/dnsmasq.log")
			}
		}
	})
}

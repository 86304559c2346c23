package e2e_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
)

// homeDomain has members and two devices, in an internet with the zone example.com, a resolver and Pebble.
type homeDomain struct {
	*office
	parent, authority *container // NSD; Unbound and Pebble
	parentIP          string
	resolverIP        string
	nas               *container
	url               string // for ACME clients
}

const (
	nasName       = "nas.home.example.com"
	acmeDirectory = "https://example.com:14000/dir"
	someChallenge = "0123456789012345678901234567890123456789_-x"
)

// newHomeDomain returns nil outside the namespaces of the test. The result has no machines yet.
func newHomeDomain(t *testing.T, programs ...string) *homeDomain {
	t.Helper()
	t.Parallel()
	clients := testenv.ZeroTier(t)
	b, inside := isolatedAsRoot(t, append(programs, "nft", "nsd", "unbound", "dig"), nil)
	if !inside {
		return nil
	}
	addHub(t)
	return &homeDomain{office: &office{T: t, programs: b, current: b, clients: [2]string{clients.One, clients.Other}}}
}

// inHomeDomain calls f when three members have certificates on, and the records that rootctl has printed are in the parent zone.
func inHomeDomain(t *testing.T, programs []string, f func(*homeDomain)) {
	t.Helper()
	h := newHomeDomain(t, programs...)
	if h == nil {
		return
	}
	h.startCluster()
	h.startDNS()
	h.nas, h.laptop = h.addDevice("nas", h.addRouter(7), "192.168.7.11", 0), h.addDevice("laptop", h.addRouter(1), "192.168.1.10", 1)
	h.network = regexp.MustCompile(`[0-9a-f]{16}`).FindString(h.ctl("network create home"))
	h.ctl("network service add home dns --resolver " + h.resolverIP)
	h.ctl("network set home --dns-domain home.example.com")
	for _, c := range []*container{h.nas, h.laptop} {
		h.invite(c, "")
		c.dir = "/run"
	}
	h.authority.says("refused", "dig @81.0.0.1 home.example.com SOA") // the port is closed until it is asked for

	var on admin.Certificates
	h.decode(&on, "network certificate on home")
	h.url = on.URL
	h.members[0].says(`home.example.com is not delegated(?s).*failed`, h.rootctl()+" network certificate show home || echo failed")
	h.members[1].says(`is not delegated.*\[certificates-unavailable\]`, h.rootctl()+" doctor")
	h.serveParent(on.Records...)
	h.members[0].await(`(?s)(rootd-ns.example.com +81.0.0.[123] +answers.*){3}`, h.rootctl()+" network certificate show home")
	if report, _ := h.members[1].try("%s doctor", h.rootctl()); strings.Contains(report, "certificates-unavailable") {
		t.Fatalf("doctor still has the problem:\n%s", report)
	}
	useResolver(h.nas, h.resolverIP)
	useResolver(h.laptop, strings.TrimPrefix(h.url, "http://"))
	h.nas.until("curl -fsS -m 2 %s/health", h.url)
	h.laptop.until("curl -fsS -m 2 %s/health", h.url)
	f(h)
}

func (h *homeDomain) decode(answer any, command string) {
	h.Helper()
	if err := json.Unmarshal([]byte(h.ctl(command+" -o json 2>/dev/null")), answer); err != nil {
		h.Fatal(err)
	}
}

func useResolver(c *container, ip string) {
	c.must("rm -f /etc/resolv.conf; echo nameserver %s >/etc/resolv.conf", ip)
}

func (h *homeDomain) startDNS() {
	h.parent, h.parentIP = h.addServer(0)
	h.authority, h.resolverIP = h.addServer(0)
	h.parent.dir, h.authority.dir = "/run", "/run"
	h.parent.write("nsd.conf", `server:
		username: ""
		database: ""
		zonesdir: /run
		pidfile: /run/nsd.pid
		xfrdir: /run
		zonelistfile: /run/zones
		xfrdfile: ""
	remote-control:
		control-enable: no
	zone:
		name: example.com
		zonefile: example.com
	`)
	h.writeParent()
	h.parent.spawn("nsd -d -c nsd.conf")
	h.authority.write("unbound.conf", fmt.Sprintf(`server:
		interface: %s
		access-control: 0.0.0.0/0 allow
		username: ""
		chroot: ""
		pidfile: ""
		module-config: iterator
		do-ip6: no
		use-caps-for-id: yes
	stub-zone:
		name: .
		stub-addr: %s
	stub-zone:
		name: example.com
		stub-addr: %[2]s
	`, h.resolverIP, h.parentIP))
	h.parent.await("SOA", "dig @127.0.0.1 +noall +answer example.com SOA")
	h.authority.spawn("unbound -d -c /run/unbound.conf")
	for _, c := range append([]*container{h.authority}, h.members...) {
		useResolver(c, h.resolverIP)
	}
	h.authority.await(h.resolverIP, "dig +short example.com")
}

func (h *homeDomain) writeParent(records ...string) {
	const zone = "$TTL 2\n@ SOA ns ns %d 60 60 60 2\n@ NS ns\nns A %s\n@ A %s\n%s\n"
	h.parent.write("example.com", fmt.Sprintf(zone, 1+len(records), h.parentIP, h.resolverIP, strings.Join(records, "\n")))
}

func (h *homeDomain) serveParent(records ...string) {
	h.writeParent(records...)
	h.parent.must("kill -s HUP $(cat nsd.pid)")
}

// startPebble starts an authority that validates each order again. Devices get the roots of its API and of its certificates.
func (h *homeDomain) startPebble() {
	a := h.authority
	a.must(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=example.com -addext subjectAltName=DNS:example.com \
		-keyout api.key -out api.pem`)
	a.write("pebble.json", `{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "api.pem",
		"privateKey": "api.key", "tlsPort": 443, "profiles": {"default": {"validityPeriod": 7776000}}}}`)
	a.spawn("env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=0 pebble -config pebble.json -dnsserver " + h.resolverIP + ":53")
	a.until("curl -fsS --cacert api.pem -o root.pem https://example.com:15000/roots/0")
	h.nas.write("api.pem", a.sh("cat api.pem"))
	h.laptop.write("root.pem", a.sh("cat root.pem"))
	h.nas.env = append(h.nas.env, "HOME=/run", "LEGO_CA_CERTIFICATES=/run/api.pem", "REQUESTS_CA_BUNDLE=/run/api.pem",
		"CURL_CA_BUNDLE=/run/api.pem")
}

// acmeClient is a program on the NAS.
type acmeClient struct {
	issue, renew     string
	certificate, key string
}

// printedClients returns the commands of rootctl, with what they need for Pebble.
func (h *homeDomain) printedClients() map[string]acmeClient {
	var printed admin.Certificates
	h.decode(&printed, "network certificate show home nas")
	line := map[string]string{}
	for _, c := range printed.Clients {
		line[c.Name] = c.Text
	}
	lego := strings.Replace(line["lego 4"], "EMAIL", "ann@example.com --accept-tos --server "+acmeDirectory, 1)
	const certbot = " --non-interactive --logs-dir /run/log"
	return map[string]acmeClient{
		"lego": {
			issue: lego, renew: strings.TrimSuffix(lego, "run") + "renew --days 9999 --no-random-sleep",
			certificate: ".lego/certificates/" + nasName + ".crt", key: ".lego/certificates/" + nasName + ".key",
		},
		"certbot": {
			issue:       line["certbot"] + certbot + " --agree-tos --register-unsafely-without-email --server " + acmeDirectory,
			renew:       "certbot renew --force-renewal --no-random-sleep-on-renew" + certbot,
			certificate: "/etc/letsencrypt/live/" + nasName + "/fullchain.pem", key: "/etc/letsencrypt/live/" + nasName + "/privkey.pem",
		},
		"acme.sh": {
			issue: strings.Replace(line["acme.sh"], "letsencrypt", acmeDirectory, 1), renew: "acme.sh --renew --force -d " + nasName,
			certificate: ".acme.sh/" + nasName + "_ecc/fullchain.cer", key: ".acme.sh/" + nasName + "_ecc/" + nasName + ".key",
		},
	}
}

// obtain runs a command that must get a new certificate, and opens a web server with it from the laptop.
func (h *homeDomain) obtain(c acmeClient, command, host string) {
	h.Helper()
	before, _ := h.nas.try("cat %s", c.certificate)
	if output := h.nas.sh(command); h.nas.must("cat %s", c.certificate) == before {
		h.Fatalf("%s has not changed the certificate:\n%s", command, output)
	}
	server := h.nas.spawn(fmt.Sprintf("openssl s_server -www -naccept 1 -accept 443 -cert %s -cert_chain %[1]s -key %s", c.certificate, c.key))
	if err := server.WaitOutput(deadline(h.T), "ACCEPT"); err != nil {
		h.Fatal(err)
	}
	h.laptop.until("ping -c 1 -W 1 %s", host)
	h.laptop.must("curl -fsS --cacert root.pem https://%s", host)
	if _, err := server.Wait(deadline(h.T)); err != nil {
		h.Fatal(err)
	}
}

// TestCertificatesForDevices: the printed commands get and renew certificates that another device trusts, also while a member is dead.
func TestCertificatesForDevices(t *testing.T) {
	inHomeDomain(t, []string{"pebble", "lego", "certbot", "acme.sh", "openssl"}, func(h *homeDomain) {
		h.startPebble()
		clients := h.printedClients()
		for _, c := range clients {
			h.obtain(c, c.issue, nasName)
			h.obtain(c, c.renew, nasName)
		}

		// Without the printed flag, lego first looks for its challenge: at all members in public, or at the DNS service.
		lego := clients["lego"]
		waiting := strings.Replace(lego.renew, "--dns.disable-cp", "", 1)
		h.obtain(lego, waiting, nasName)
		useResolver(h.nas, strings.TrimPrefix(h.url, "http://"))
		h.obtain(lego, "HTTPREQ_MODE=RAW "+waiting, nasName)
		useResolver(h.nas, h.resolverIP)

		// A client for acme-dns registers first, and asks for a CNAME record. None is needed.
		registering := strings.Replace(clients["acme.sh"].issue, "dns_acmeproxy", "dns_acmedns --force", 1)
		h.obtain(clients["acme.sh"], "ACMEDNS_BASE_URL="+h.url+" "+registering, nasName)

		h.ctl("network record add home '*.nas CNAME nas'")
		h.ctl("network certificate allow home nas '*.nas'")
		h.obtain(lego, strings.Replace(lego.issue, " run", " -d '*."+nasName+"' run", 1), "photos."+nasName)

		dead := h.memberOf(h.nas)
		h.stopMember(dead, "KILL")
		dead.must("ip link set eth0 down")
		h.members = slices.DeleteFunc(h.members, func(m *container) bool { return m == dead })
		h.nas.until("curl -fsS -m 2 -X POST %s/register", h.url)
		h.laptop.until("curl -fsS -m 2 %s/health", h.url)
		for _, c := range clients {
			h.obtain(c, c.renew, nasName)
		}
		h.members[0].says("does not answer: open or forward", h.rootctl()+" network certificate show home")
	})
}

// present returns a script that sends a challenge, and prints the answer and its status.
func (h *homeDomain) present(name string) string {
	return fmt.Sprintf(`curl -sS -m 5 -w ' %%{http_code}' %s/present -d '{"fqdn": "_acme-challenge.%s.home.example.com.", "value": "%s"}'`,
		h.url, name, someChallenge)
}

// checkPublic fails unless each member answers at once with the challenge, or without it.
func (h *homeDomain) checkPublic(name string, want bool) {
	h.Helper()
	for i := range h.members {
		answer := h.authority.must("dig @81.0.0.%d +tries=1 _acme-challenge.%s.home.example.com TXT", i+1, name)
		if !strings.Contains(answer, "NOERROR") || strings.Contains(answer, someChallenge) != want {
			h.Fatalf("member %d should have the challenge of %s: %v\n%s", i+1, name, want, answer)
		}
	}
}

// TestCertificatesAreRefused: real devices prove only their own names, and only while they have them.
func TestCertificatesAreRefused(t *testing.T) {
	inHomeDomain(t, nil, func(h *homeDomain) {
		h.laptop.says("not a name of this device(?s).* 403", h.present("nas"))
		nasIP, _, _ := strings.Cut(h.addressOf(h.nas), "/")
		h.laptop.must("ip addr add %s/32 dev lo", nasIP)
		h.laptop.says("timed out", h.present("nas")+" --interface "+nasIP)
		h.laptop.must("ip addr del %s/32 dev lo", nasIP)
		h.checkPublic("nas", false)

		h.ctl("network service add home web --to " + h.resolverIP + ":443")
		h.nas.says("certificate allow(?s).* 403", h.present("web"))
		h.ctl("network certificate allow home nas web")
		h.nas.says(" 200", h.present("web"))
		h.checkPublic("web", true)
		h.members[0].says(`certificate on home --name-server(?s).*certificate allow home \w{10} 'web.home.example.com'`,
			h.rootctl()+" network export home | tee /run/home.toml")
		apply := "network apply /run/home.toml --prune 2>&1"
		if printed := h.ctl(apply); strings.Contains(printed, "certificates") {
			h.Errorf("apply finds a difference in its own export:\n%s", printed)
		}
		h.members[0].says("still allowed: web.home(?s).*exit 1", h.rootctl()+" network certificate disallow home nas wbe 2>&1 || echo exit $?")
		h.checkPublic("web", true)
		h.ctl("network certificate disallow home nas web")
		h.ctl("network certificate disallow home nas web")
		h.checkPublic("web", false)
		h.members[0].says("differ from the comment", h.rootctl()+" "+apply)
		h.authority.says(`0 issuewild ";"`, "dig +short "+nasName+" CAA")

		h.nas.says(" 200", h.present("nas"))
		h.checkPublic("nas", true)
		h.stopMember(h.members[1], "KILL")
		h.startMember(h.members[1])
		h.members[2].must("%s -reload -data-dir %s", h.programs.rootd(), memberDir) // a new process takes the port over
		h.authority.await(someChallenge, "dig @81.0.0.2 _acme-challenge."+nasName+" TXT")
		h.authority.await(someChallenge, "dig @81.0.0.3 _acme-challenge."+nasName+" TXT")
		h.awaitVoters()
		h.ctl("network device name home nas storage")
		h.checkPublic("nas", false)
		h.nas.await(" 403", h.present("nas"))
		h.nas.says(" 200", h.present("storage"))

		// From outside, neither a public address nor a route into the network leads to the interface.
		h.authority.must("ip route add %s via 81.0.0.1", strings.TrimPrefix(h.url, "http://"))
		h.authority.says(" 000", h.present("laptop"))
		h.authority.says(" 000", strings.Replace(h.present("laptop"), h.url, "http://81.0.0.1", 1))
		h.checkPublic("laptop", false)
		h.authority.says("REFUSED", "dig @81.0.0.1 example.com")
		h.authority.says("NOERROR(?s).*ANSWER: 0", "dig @81.0.0.1 laptop.home.example.com")

		const requests = 400
		h.laptop.await(" 200", h.present("laptop"))
		flood := h.laptop.sh(strings.Replace(h.present("laptop"), h.url+"/present", fmt.Sprintf("'%s/present?[1-%d]'", h.url, requests), 1))
		if limited := strings.Count(flood, " 429"); limited == 0 || limited+strings.Count(flood, " 200") != requests {
			t.Errorf("%d of %d requests were limited:\n%s", limited, requests, flood)
		}
		h.nas.says(" 200", h.present("storage"))

		for _, query := range []string{"home.example.com SOA", "home.example.com NS", "home.example.com ANY", "x.home.example.com CAA"} {
			sizes := regexp.MustCompile(`(?s)QUERY SIZE: (\d+).*rcvd: (\d+)`).FindStringSubmatch(
				h.authority.must("dig @81.0.0.2 +qr +noedns +notcp +ignore %s", query))
			sent, _ := strconv.Atoi(sizes[1])
			if received, _ := strconv.Atoi(sizes[2]); received > 3*sent {
				t.Errorf("%s has %d bytes, and its answer %d", query, sent, received)
			}
		}

		h.ctl("network device block home storage --yes")
		h.checkPublic("storage", false)
		h.nas.says(" 000", h.present("storage"))
		h.checkPublic("storage", false)

		// A member that is cut off from the others may lack a challenge or a block, so it sends the resolver on.
		h.members[2].must(`nft 'table ip cut { chain in { type filter hook input priority 0; ip saddr { 81.0.0.1, 81.0.0.2 } drop; }; }'`)
		h.authority.says("SERVFAIL", "dig @81.0.0.3 _acme-challenge.laptop.home.example.com TXT")
		h.authority.await(someChallenge, "dig _acme-challenge.laptop.home.example.com TXT")

		h.ctl("network certificate off home")
		h.authority.await("refused", "dig @81.0.0.1 home.example.com SOA || true")
	})
}

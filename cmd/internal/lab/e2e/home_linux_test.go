package e2e_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestServerAtHome follows docs/home.md with one server behind a router that has no hairpin NAT. The NAS is in another house.
func TestServerAtHome(t *testing.T) {
	h := newHomeDomain(t, "pebble", "certbot", "openssl")
	if h == nil {
		return
	}
	const publicIP, serverIP = "81.0.0.1", "192.168.3.2"
	router := h.addRouter(3)
	server := h.addMachine(router, serverIP, 0)
	server.dir, h.members = "/run", []*container{server}
	router.must(`nft 'insert rule ip home lan ct status dnat accept; table ip home { chain in { type nat hook prerouting priority -100
		iifname "eth0" udp dport { 53, 9993 } dnat to %s; iifname "eth0" tcp dport { 53, 443 } dnat to %[1]s; }; }'`, serverIP)
	h.startDNS()
	portalRecord := "zt A " + publicIP
	h.serveParent(portalRecord)
	h.authority.await(publicIP, "dig +short zt.example.com")
	h.nas, h.laptop = h.addMachine(h.addRouter(7), "192.168.7.11", 0), h.addMachine(h.addRouter(1), "192.168.1.10", 1)
	for name, c := range map[string]*container{"nas": h.nas, "laptop": h.laptop} {
		c.dir = "/run"
		useResolver(c, h.resolverIP)
		c.must("hostname %s; zerotier-one -U -d '%s' >/dev/null 2>&1", name, c.home)
		c.until("%s info", c.cli())
	}
	h.startPebble()
	server.write("api.pem", h.authority.sh("cat api.pem"))

	page, err := os.ReadFile("../../../../docs/home.md")
	if err != nil {
		t.Fatal(err)
	}
	typed := strings.NewReplacer("sudo rootctl", h.rootctl(), "203.0.113.1", publicIP, "9.9.9.9", h.resolverIP,
		"portal set", "portal set --acme-directory "+acmeDirectory+" --acme-root api.pem")
	for _, e := range excerpts(t, string(page)) {
		output := server.sh(typed.Replace(e.text))
		switch {
		case strings.Contains(e.text, " init "): // the machine has no service manager
			h.startMember(server)
			h.printLogOnFailure(server)
		case strings.Contains(e.text, " invite "):
			line := regexp.MustCompile(`sh -c .*`).FindString(output)
			h.nas.sh(line)
			h.laptop.sh(line)
		case strings.Contains(e.text, " certificate on "):
			h.serveParent(portalRecord, regexp.MustCompile(`\S+ NS zt.example.com.`).FindString(output))
			h.authority.await("SOA", "dig +noall +answer home.example.com SOA")
			h.url = regexp.MustCompile(`http://[\d.]+`).FindString(output)
		}
	}
	useResolver(h.laptop, strings.TrimPrefix(h.url, "http://"))
	h.nas.until("curl -fsS -m 2 %s/health", h.url)
	certbot := h.printedClients()["certbot"]
	h.obtain(certbot, certbot.issue, nasName)
	h.laptop.await(publicIP, "dig +short zt.example.com") // as an Android phone asks
}

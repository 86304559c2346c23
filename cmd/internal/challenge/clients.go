package challenge

import (
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// placeholder stands for the name of a device.
const placeholder = "NAME"

// clients returns how common programs get a certificate for a name. They skip their wait for the DNS: a challenge is public when its
// request returns, and some programs fail while one name server is down.
func clients(url, name string) []admin.ACMEClient {
	quoted := name
	if strings.HasPrefix(name, wildcard) {
		quoted = "'" + name + "'"
	}
	fill := strings.NewReplacer("{url}", url, "{name}", name, "{quoted}", quoted, "{unused}", unusedSecret).Replace
	return []admin.ACMEClient{
		{Name: "Caddy, with the module github.com/caddy-dns/acmedns", Text: fill(`{name} {
    tls {
        dns acmedns {
            server_url {url}
            subdomain {name}
            username {unused}
            password {unused}
        }
        propagation_timeout -1
    }
}`)},
		{Name: "lego 5", Text: fill(`HTTPREQ_ENDPOINT={url} lego run --dns httpreq --dns.propagation.wait 1s -d {quoted}`)},
		{Name: "lego 4", Text: fill(`HTTPREQ_ENDPOINT={url} lego --email EMAIL --dns httpreq --dns.disable-cp -d {quoted} run`)},
		{Name: "certbot", Text: fill(`certbot certonly --manual --preferred-challenges dns -d {quoted} --manual-auth-hook ` +
			`'curl -sS --fail-with-body {url}/update -d "{\"subdomain\":\"$CERTBOT_DOMAIN\",\"txt\":\"$CERTBOT_VALIDATION\"}"'`)},
		{Name: "acme.sh", Text: fill(`ACMEPROXY_ENDPOINT={url} acme.sh --issue --dns dns_acmeproxy --dnssleep 1 -d {quoted} --server letsencrypt`)},
	}
}

package admin_test

import (
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// TestParseForward: a valid forward is formatted in its shortest form, and an error shows the correct syntax.
func TestParseForward(t *testing.T) {
	for text, want := range map[string]string{
		"10.0.0.5:443":           "10.0.0.5:443",
		" 443=10.0.0.5:443 ":     "10.0.0.5:443",
		"80=[2001:db8::5]:8080":  "80=[2001:db8::5]:8080",
		"53=10.0.0.5:5353/UDP":   "53=10.0.0.5:5353/udp",
		"10.0.0.5:443/tcp@fra1":  "10.0.0.5:443/tcp@fra1",
		"10.0.0.5:443@fra1/tcp":  "10.0.0.5:443/tcp@fra1",
		"80=10.0.0.5:8080@fra1":  "80=10.0.0.5:8080@fra1",
		"":                       "!such as",
		"10.0.0.5":               "!port is missing, as in 10.0.0.5:443",
		"10.0.0.5:":              "!is not a port",
		"10.0.0.5:0":             "!is not a port",
		"10.0.0.5:70000":         "!is not a port",
		"fd00::5":                "!port is missing, as in [fd00::5]:443",
		"fd00::5:443":            "!in brackets: [fd00::5]:443",
		"8080":                   "!127.0.0.1:8080",
		":8080":                  "!127.0.0.1:8080",
		"localhost:80":           "localhost:80",
		"80=Web_1.example.com:8": "80=web_1.example.com:8",
		"example.com":            "!port is missing, as in example.com:443",
		"10.0.0.300:80":          "!neither an IP address nor",
		"büro:80":                "!neither an IP address nor",
		"http://10.0.0.5:8080/x": "!such as 10.0.0.5:8080, without http://",
		"https://example.com":    "!such as example.com:443, without https://",
		"80:10.0.0.5:8080":       "!write 80=10.0.0.5:8080",
		"fra1:80=10.0.0.5:8080":  "!write the server at the end: 80=10.0.0.5:8080@fra1",
		"10.0.0.5:443@":          "!name of a server is missing",
		"10.0.0.5:443/sctp":      "!tcp or udp, not sctp",
		"0.0.0.0:80":             "!not the address of a machine",
		"a=10.0.0.5:80":          "!is not a port",
		"[10.0.0.5]:80":          "!",
	} {
		f, err := admin.ParseForward(text)
		got := strings.Join((&admin.NetworkService{Forwards: f}).ForwardText(), " ")
		if part, bad := strings.CutPrefix(want, "!"); bad != (err != nil) || bad && !strings.Contains(err.Error(), part) || !bad && got != want {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
}

package install_test

import (
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

const clientStub = `#!/bin/sh
case $1 in
info) echo '200 info 1234567890 1.14.2 ONLINE' ;;
listpeers) [ ! -e ROOT/guest ] || echo '200 listpeers 778cde7190 192.0.2.1/9993;10;10 2 1.14.2 PLANET'
  ! cmp -s ROOT/running ROOT/new || echo '200 listpeers a7971e720e 203.0.113.1/9993;10;10 2 1.14.2 PLANET' ;;
listnetworks) for id in $(cat ROOT/networks); do echo "200 listnetworks $id my home 00:00:00:00:00:00 OK PRIVATE zt0 10.1.0.2/24"; done ;;
join) grep -q "$2" ROOT/networks || echo "$2" >>ROOT/networks ;;
leave) grep -v "$2" ROOT/networks >ROOT/left; mv ROOT/left ROOT/networks ;;
orbit) echo "$2" >ROOT/orbits ;;
deorbit) rm ROOT/orbits ;;
esac
`

// The first member is dead. The second answers with the file that has the name of the action.
const curlStub = `#!/bin/sh
for url; do :; done
case $url in
https://dead/*) printf 'curl: (7) refused\n000'; exit 7 ;;
*) cat "ROOT/answer-${url##*/}" ;;
esac
`

const oldPlanet, invitedTo = "the planet of another root", "a7971e720d000001\n"

func invitedDevice(t *testing.T, files map[string]string) *device {
	t.Helper()
	d := newDevice(t, "var/lib/zerotier-one", map[string]string{
		"systemd": "", "networks": "", "var/lib/zerotier-one/planet": oldPlanet, "answer-check": "ok\n200", "answer-redeem": "Welcome.\n200",
		"dev/net/tun": "",
	})
	d.write("bin/zerotier-cli", strings.ReplaceAll(clientStub, "ROOT", d.root))
	d.write("bin/curl", strings.ReplaceAll(curlStub, "ROOT", d.root))
	for name, content := range files {
		d.write(name, content)
	}
	return d
}

func invitation() *install.Invitation {
	return &install.Invitation{
		Planet: planet(), Network: 0xa7971e720d000001, Controllers: []vl1.Address{0xa7971e720d},
		ForeignRoots: []vl1.Address{0x62f865ae71, 0x778cde7190},
		Moon:         &vl1.World{Type: vl1.WorldMoon, ID: 0xa7971e720d, Timestamp: 1, Roots: planet().Roots[:1]},
		Links:        []install.Link{{URL: "https://dead/i/code"}, {URL: "https://[2001:db8::1]/i/code", Pin: "sha256//x"}},
	}
}

// line returns a command that runs a script as the line does, without a terminal.
func (d *device) line(script string, args ...string) *exec.Cmd {
	c := exec.CommandContext(d.t.Context(), "sh", append([]string{"-c", d.confined(script), "sh"}, args...)...)
	c.Env, c.SysProcAttr = []string{"PATH=" + d.root + "/bin:/usr/bin:/bin"}, &syscall.SysProcAttr{Setsid: true}
	return c
}

func (d *device) redeem(args ...string) (string, error) {
	output, err := d.line(invitation().Shell(), args...).CombinedOutput()
	return string(output), err
}

func (d *device) has(planet, networks string) {
	d.t.Helper()
	if got, in := d.read("var/lib/zerotier-one/planet"), d.read("networks"); got != planet || in != networks {
		d.t.Errorf("the device has the planet %.30q and the networks %q", got, in)
	}
}

func TestInvitationAndUndo(t *testing.T) {
	const other = "8056c2e21c000001\n"
	d := invitedDevice(t, map[string]string{"networks": other})
	output, err := d.redeem()
	if d.has(oldPlanet, other); err == nil || !strings.Contains(output, "loses its other networks: 8056c2e21c000001") {
		t.Errorf("%v\n%s", err, output)
	}
	for _, args := range [][]string{{"--yes"}, nil} { // the second run has no planet to change
		if output, err = d.redeem(args...); err != nil || !strings.Contains(output, "Welcome.") {
			t.Fatalf("%v\n%s", err, output)
		}
		d.has(d.read("new"), other+invitedTo)
	}
	if output, err := d.sh("sh", regexp.MustCompile(`(?m)^  sudo .*`).FindString(output)); err != nil {
		t.Errorf("undo: %v\n%s", err, output)
	}
	d.has(oldPlanet, other)
}

func TestInvitationKeepsThePlanetOfTheUpstream(t *testing.T) {
	const other = "8056c2e21c000001\n"
	d := invitedDevice(t, map[string]string{"networks": other, "guest": ""})
	output, err := d.redeem()
	if d.has(oldPlanet, other+invitedTo); err != nil || !strings.Contains(output, "Welcome.") || strings.Contains(output, "planet") {
		t.Errorf("%v\n%s", err, output)
	}
}

func TestRefusedInvitationChangesNothing(t *testing.T) {
	for _, action := range []string{"check", "redeem"} {
		d := invitedDevice(t, map[string]string{"answer-" + action: "It is used up.\n410"})
		output, err := d.redeem()
		if d.has(oldPlanet, ""); err == nil || !strings.Contains(output, "It is used up.") {
			t.Errorf("refused at %s: %v\n%s", action, err, output)
		}
	}
}

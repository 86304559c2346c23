package install_test

import (
	"encoding/hex"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

const clientStub = `#!/bin/sh
[ ! -e ROOT/stopped ] || { echo 'Error connecting to the ZeroTier service'; exit 1; }
case $1 in
info) echo '200 info 1234567890 1.14.2 ONLINE' ;;
listpeers) [ ! -e ROOT/guest ] || echo '200 listpeers 778cde7190 192.0.2.1/9993;10;10 2 1.14.2 PLANET'
  ! cmp -s ROOT/running ROOT/new || echo '200 listpeers a7971e720e 203.0.113.1/9993;10;10 2 1.14.2 PLANET' ;;
listnetworks) echo '200 listnetworks <nwid> <name> <mac> <status> <type> <dev> <ZT assigned ips>'
  for id in $(cat ROOT/networks); do echo "200 listnetworks $id my home 00:00:00:00:00:00 OK PRIVATE zt0 $(cat ROOT/listed)"; done ;;
join) grep -q "$2" ROOT/networks || echo "$2" >>ROOT/networks ;;
leave) grep -v "$2" ROOT/networks >ROOT/left; mv ROOT/left ROOT/networks ;;
orbit) echo "$2" >ROOT/orbits ;;
deorbit) rm ROOT/orbits ;;
esac
`

// The first member is dead. The second answers with the file that has the name of the action.
const curlStub = `#!/bin/sh
for url; do :; done
echo "$@" >>ROOT/posted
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
		"dev/net/tun": "", "listed": "fd00::2/88,10.1.0.2/24", "set": "10.1.0.2/24",
	})
	d.write("bin/ip", "#!/bin/sh\necho \"7: zt0 inet $(cat "+d.root+"/set) scope global zt0\"\n")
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

func TestInvitationReportsTheFormerPlanet(t *testing.T) {
	const file, repeated = "var/lib/zerotier-one/planet", "0000000000000000000000000000000000000000000000000000\n\xff"
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"a binary file":     {map[string]string{file: repeated}, repeated},
		"one that is large": {map[string]string{file: strings.Repeat("x", install.MaxFormerPlanet+1)}, ""},
		"one that stays":    {map[string]string{"guest": ""}, ""},
	} {
		d := invitedDevice(t, c.files)
		for range 2 { // a computer that has joined earlier still has it
			d.write("posted", "")
			output, err := d.redeem()
			_, got, _ := strings.Cut(regexp.MustCompile(`&planet=\S*`).FindString(d.read("posted")), "=")
			if err != nil || got != hex.EncodeToString([]byte(c.want)) {
				t.Errorf("%s is reported as %q: %v\n%s", name, got, err, output)
			}
		}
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

// TestUndoKeepsWhatAnotherNetworkNeeds: only the last network of the cluster takes the planet or the moon with it.
func TestUndoKeepsWhatAnotherNetworkNeeds(t *testing.T) {
	for shared, files := range map[string]map[string]string{"planet": nil, "moon": {"guest": ""}} {
		d := invitedDevice(t, files)
		isInstalled := func() bool { return d.read("var/lib/zerotier-one/planet") != oldPlanet || !d.lacks("orbits") }
		first, v := d.mustRedeem(), invitation()
		v.Network++
		second, err := d.line(v.Shell()).CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, second)
		}
		said := d.undo(string(second))
		if !isInstalled() || d.read("networks") != invitedTo || !strings.Contains(said, "The "+shared+" stays") {
			t.Errorf("the first network has lost its %s: %s", shared, said)
		}
		d.write("stopped", "")
		d.undo(first)
		if !isInstalled() {
			t.Errorf("the %s is gone, although ZeroTier could not list its networks", shared)
		}
		d.remove("stopped")
		d.undo(first)
		if isInstalled() {
			t.Errorf("the %s stays after the last network", shared)
		}
	}
}

func TestSuccessNeedsAnAddressAndNames(t *testing.T) {
	const macOS = "#!/bin/sh\necho Darwin"
	for name, c := range map[string]struct {
		files       map[string]string
		noAddresses bool
		works       bool
		want        string
	}{
		"all is well":              {works: true, want: "resolvectl revert"},
		"no address":               {files: map[string]string{"listed": "-"}, want: "it has no IP address"},
		"the address is not set":   {files: map[string]string{"set": "10.1.0.23/24"}, want: "allowManaged=1"},
		"the network assigns none": {files: map[string]string{"listed": "-"}, noAddresses: true, works: true, want: "by DHCP"},
		"and so no name resolves":  {files: map[string]string{"listed": "-", "silent": ""}, noAddresses: true, works: true, want: "Until it has one"},
		"DNS is silent":            {files: map[string]string{"silent": ""}, want: "but the names of the network do not work"},
		"no systemd-resolved":      {files: map[string]string{"fails/systemctl is-active": ""}, works: true, want: "do not work here yet"},
		"macOS finds no name": {
			files: map[string]string{"bin/uname": macOS, "bin/dscacheutil": "#!/bin/sh"}, want: "look up dns.home.zt",
		},
		"macOS": {
			files: map[string]string{"bin/uname": macOS, "bin/dscacheutil": "#!/bin/sh\necho 'ip_address: 10.1.0.1'"}, works: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := invitedDevice(t, c.files)
			d.write("etc/systemd/system/other", "")
			d.write("running", d.read("new"))
			d.write("bin/client", d.read("bin/zerotier-cli"))
			d.write("bin/zerotier-cli", "#!/bin/sh\n[ $1 = get ] && echo zt0 || exec "+d.root+"/bin/client \"$@\"")
			for _, name := range []string{"systemctl", "systemd-escape", "resolvectl", "getent"} {
				d.write("bin/"+name, strings.ReplaceAll(namesStub, "ROOT", d.root))
			}
			v := invitation()
			v.Names, v.NoAddresses = homeNames(), c.noAddresses
			output, err := d.line(strings.NewReplacer("await 30", "await 0", "await 20", "await 0").Replace(v.Shell())).CombinedOutput()
			if (err == nil) != c.works || !strings.Contains(string(output), c.want) || !strings.Contains(string(output), "undoes it all") {
				t.Errorf("%v, want %q:\n%s", err, c.want, output)
			}
		})
	}
}

package install_test

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const moonFile = "moons.d/000000a7971e720d.moon"

func (d *device) mustRedeem() (output string) {
	d.t.Helper()
	output, err := d.redeem()
	if err != nil {
		d.t.Fatalf("%v\n%s", err, output)
	}
	return output
}

func (d *device) undo(output string) (said string) {
	d.t.Helper()
	_, line, _ := strings.Cut(output, "undoes it all:")
	said, err := d.sh("sh", line)
	if err != nil {
		d.t.Errorf("undo: %v\n%s", err, said)
	}
	return said
}

func (d *device) lacks(name string) bool {
	_, err := os.Stat(filepath.Join(d.root, name))
	return err != nil
}

const uciStub = `#!/bin/sh
[ "$1" != -q ] || shift
case $1 in
show) cat ROOT/uci ;;
set | add_list) echo "${2%%=*}='${2#*=}'" >>ROOT/uci ;;
delete) sed -i "/^$2[.=]/d" ROOT/uci ;;
del_list) sed -i "/^${2%%=*}='${2#*=}'/d" ROOT/uci ;;
commit) [ ! -e ROOT/read-only ] && cp ROOT/uci ROOT/committed ;;
esac
`

// openWrtDevice has the planet of the upstream, and runs ZeroTier in a copy of its home.
func openWrtDevice(t *testing.T, section string) (d *device, options string) {
	t.Helper()
	d = invitedDevice(t, map[string]string{"etc/config/zerotier": "", "etc/zerotier/planet": oldPlanet, "guest": "", "etc/rc.d/S10boot": ""})
	options = strings.ReplaceAll("S.enabled='1'\nS.copy_config_path='1'\nS.config_path=", "S.", "zerotier."+section+".")
	options += "'" + d.root + "/etc/zerotier'\n"
	d.write("uci", options)
	d.write("bin/uci", strings.ReplaceAll(uciStub, "ROOT", d.root))
	d.write("etc/init.d/zerotier", "#!/bin/sh\n[ $1 = enable ] && touch "+d.root+"/enabled\n")
	return d, options
}

func TestOpenWrtJoinsAtBoot(t *testing.T) {
	for section, want := range map[string]string{
		"global":        "zerotier.zt_a7971e720d000001='network'\nzerotier.zt_a7971e720d000001.id='a7971e720d000001'\n",
		"sample_config": "zerotier.sample_config.join='a7971e720d000001'\n",
	} {
		t.Run(section, func(t *testing.T) {
			t.Parallel()
			d, before := openWrtDevice(t, section)
			d.mustRedeem()
			output := d.mustRedeem()
			if diff := cmp.Diff(before+want, d.read("committed")); diff != "" || d.lacks("enabled") {
				t.Errorf("the service is enabled: %t; the configuration:\n%s", !d.lacks("enabled"), diff)
			}
			if d.lacks("etc/zerotier/"+moonFile) || d.lacks("var/lib/zerotier-one/"+moonFile) {
				t.Error("the moon must be in the stored home and in the running one")
			}
			d.undo(output)
			if got := d.read("committed"); got != before {
				t.Errorf("after the undo, the configuration is\n%s", got)
			}
		})
	}
}

func TestNoSuccessIfARebootWouldUndoIt(t *testing.T) {
	d, _ := openWrtDevice(t, "global")
	d.write("read-only", "")
	if output, err := d.redeem(); err == nil || !strings.Contains(output, "will not be after a reboot") {
		t.Errorf("%v\n%s", err, output)
	}
}

func TestOnlyADeviceOfTheUpstreamOrbits(t *testing.T) {
	own := invitedDevice(t, nil)
	own.mustRedeem()
	if !own.lacks("orbits") {
		t.Error("a device with the cluster's planet orbits the moon")
	}

	d, file := invitedDevice(t, map[string]string{"guest": ""}), "var/lib/zerotier-one/"+moonFile
	output := d.mustRedeem()
	if d.read("orbits") != "a7971e720d\n" || d.read(file) != string(invitation().Moon.AppendBinary(nil)) {
		t.Errorf("it orbits %q, and the file is %q", d.read("orbits"), d.read(file))
	}
	d.undo(output)
	if !d.lacks("orbits") || !d.lacks(file) {
		t.Error("the undo leaves the moon")
	}
}

// memberDevice is the machine of a member. Its ZeroTier runs only with a port of its own.
func memberDevice(t *testing.T, localConf string) *device {
	t.Helper()
	d := invitedDevice(t, map[string]string{"var/lib/zerotier-one/local.conf": localConf, "var/lib/rootd/planet": ""})
	t.Chdir(d.root) // the path of a socket must be short
	socket, err := new(net.ListenConfig).Listen(t.Context(), "unix", "var/lib/rootd/admin.sock")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	d.write("bin/client", d.read("bin/zerotier-cli"))
	const client = "#!/bin/sh\ngrep -q 9992 ROOT/var/lib/zerotier-one/local.conf && exec ROOT/bin/client \"$@\""
	d.write("bin/zerotier-cli", strings.ReplaceAll(client, "ROOT", d.root))
	return d
}

func TestZeroTierGetsAnotherPortBesideRootd(t *testing.T) {
	for before, after := range map[string]string{
		"":                               `{"settings": {"primaryPort": 9992}}`,
		"{\n}\n":                         `{"settings": {"primaryPort": 9992}}`,
		`{"settings":{ }}`:               `{"settings": {"primaryPort": 9992}}`,
		`{"physical": {}}`:               `{"settings": {"primaryPort": 9992}, "physical": {}}`,
		`{"a": {}, "settings": {"b":1}}`: `{"a": {}, "settings": {"primaryPort": 9992, "b": 1}}`,
	} {
		d := memberDevice(t, before)
		d.mustRedeem()
		var got, want any
		_ = json.Unmarshal([]byte(after), &want)
		text := d.read("var/lib/zerotier-one/local.conf")
		if err := json.Unmarshal([]byte(text), &got); err != nil || !cmp.Equal(got, want) {
			t.Errorf("%q has become %q: %v", before, text, err)
		}
	}
}

func TestPortStaysIfTheCommandCannotGoOn(t *testing.T) {
	for _, c := range []struct{ localConf, check, want string }{
		{`{"settings": {"primaryPort": 9993}}`, "ok\n200", `set another "primaryPort"`},
		{"{}", "It is used up.\n410", "It is used up."},
	} {
		d := memberDevice(t, c.localConf)
		d.write("answer-check", c.check)
		output, err := d.redeem()
		if err == nil || !strings.Contains(output, c.want) || d.read("var/lib/zerotier-one/local.conf") != c.localConf {
			t.Errorf("%v\n%s", err, output)
		}
	}
}

// The bash 3.2 of macOS takes the first pattern of a case for the end of a command substitution.
func TestNoCaseInACommandSubstitution(t *testing.T) {
	inSubstitution := regexp.MustCompile(`\$\((?:[^()]|\([^()]*\))*\bcase \S+ in\b`)
	for _, script := range []string{invitation().Shell(), moveScript()} {
		if found := inSubstitution.FindString(script); found != "" {
			t.Errorf("this fails on macOS:\n%s", found)
		}
	}
}

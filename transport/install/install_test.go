package install_test

import (
	"bytes"
	"encoding/base64"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/install"
	"github.com/rootd/rootd/transport/vl1"
)

// planet returns a planet with all the bytes that a shell could misread.
func planet() install.Planet {
	w := &vl1.World{Type: vl1.WorldPlanet, ID: 0x0a25275c0d22, Timestamp: 1700000000000}
	for i := range w.Signature {
		w.Signature[i] = byte(i * 3)
	}
	for i := range 2 {
		id := vl1.Identity{Address: vl1.Address(0xa7971e720d + uint64(i))}
		w.Roots = append(w.Roots, vl1.Root{Identity: id, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("203.0.113.1:9993")}})
	}
	return install.Planet{World: w, TCP: netip.MustParseAddrPort("203.0.113.1:8443")}
}

// device is a directory that simulates a device's file system. All programs that could change the real one are replaced.
type device struct {
	t    *testing.T
	root string
	home string // directory of ZeroTier
}

const stub = `#!/bin/sh
case "${0##*/} $*" in
"id -u") if [ -e ROOT/user ]; then echo 1000; else echo 0; fi ;;
"id -u "*) exit 1 ;;
"sleep 1") ;;
"sudo "*) exec "$@" ;;
"systemctl cat zerotier-one.service") [ -e ROOT/systemd ] ;;
"docker ps "*) if [ -e ROOT/docker ]; then echo 'zerotier/zerotier:1.14.2 zt'; fi ;;
"docker inspect "*) echo 'HOME' ;;
"uci -q show zerotier") cat ROOT/uci ;;
"uci set "*) echo "${2%%=*}='${2#*=}'" >>ROOT/uci ;;
"uci commit zerotier") ;;
*" listpeers")
  echo '200 listpeers <ztaddr> <path> <latency> <version> <role>'
  echo '200 listpeers 1234567890 203.0.113.7/9993;1;1 3 1.14.2 LEAF'
  if cmp -s ROOT/running ROOT/new; then echo '200 listpeers a7971e720e 203.0.113.1/9993;10;10 2 1.14.2 PLANET'; else echo '200 listpeers a7971e720d - -1 - PLANET'; fi ;;
*) echo "${0##*/} $*" >>ROOT/calls; cp 'HOME/planet' ROOT/running ;;
esac
`

func newDevice(t *testing.T, home string, files map[string]string) *device {
	d := &device{t: t, root: t.TempDir()}
	d.home = filepath.Join(d.root, home)
	d.write("new", string(planet().AppendBinary(nil)))
	d.write(home+"/identity.public", "1234567890:0:00")
	text := strings.NewReplacer("ROOT", d.root, "HOME", d.home).Replace(stub)
	for _, name := range []string{"id", "sleep", "sudo", "systemctl", "docker", "uci", "launchctl", "service", "snap", "zerotier", "zerotier-cli"} {
		d.write("bin/"+name, text)
	}
	for name, content := range files {
		if strings.HasPrefix(name, "etc/init.d/") {
			content = text
		}
		d.write(name, content)
	}
	return d
}

func (d *device) write(name, content string) {
	d.t.Helper()
	path := filepath.Join(d.root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		d.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o755); err != nil { //nolint:gosec // some are programs
		d.t.Fatal(err)
	}
}

func (d *device) read(name string) string {
	b, err := os.ReadFile(filepath.Join(d.root, name))
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// run runs a script of the product, with its paths below the root of the device.
func (d *device) run(shell, script string) (string, error) {
	return d.sh(shell, d.confined(script))
}

func (d *device) confined(script string) string {
	var pairs []string
	for _, dir := range []string{"/var/", "/etc/", "/Library/", "/proc/", "/dev/net/", "/dev/tun"} {
		pairs = append(pairs, dir, d.root+dir)
	}
	return strings.NewReplacer(pairs...).Replace(script)
}

func (d *device) sh(shell, script string) (string, error) {
	args := strings.Fields(shell)
	c := exec.CommandContext(d.t.Context(), args[0], args[1:]...)
	c.Stdin, c.Env = strings.NewReader(script), []string{"PATH=" + d.root + "/bin:/usr/bin:/bin"}
	out, err := c.CombinedOutput()
	return string(out), err
}

var undo = regexp.MustCompile(`(?m)^  (sudo mv -f .*)$`)

// TestInstallAndUndo installs the planet twice on each kind of device, then undoes it with the line that the script prints.
func TestInstallAndUndo(t *testing.T) {
	script := install.Shell(planet())
	for name, c := range map[string]struct {
		home, restart string
		files         map[string]string
	}{
		"systemd":     {"var/lib/zerotier-one", "systemctl restart zerotier-one", map[string]string{"systemd": ""}},
		"init script": {"var/lib/zerotier-one", "zerotier-one restart", map[string]string{"etc/init.d/zerotier-one": ""}},
		"snap":        {"var/snap/zerotier/common", "snap restart zerotier", nil},
		"container":   {"srv/zerotier", "docker restart zt", map[string]string{"docker": ""}},
		"macOS":       {"Library/Application Support/ZeroTier/One", "launchctl kickstart -k system/com.zerotier.one", nil},
		"FreeBSD":     {"var/db/zerotier-one", "service zerotier restart", nil},
		"OpenWrt": {"etc/zerotier", "zerotier restart", map[string]string{
			"etc/init.d/zerotier": "", "etc/config/zerotier": "", "uci": "zerotier.global=zerotier\nzerotier.global.enabled='1'\nzerotier.earth=network\n",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDevice(t, c.home, c.files)
			const old = "the planet\x00 of another root\n"
			d.write(c.home+"/planet", old)
			for _, text := range []string{script, strings.ReplaceAll(script, "\n", "\r\n")} {
				out, err := d.run("sh", text)
				if err != nil || !strings.Contains(out, "The root answers") || d.read(c.home+"/planet") != d.read("new") {
					t.Fatalf("%v\n%s", err, out)
				}
				if got := d.read(c.home + "/planet.before"); got != old {
					t.Fatalf("the backup is %q", got)
				}
				d.write("undo", out)
			}
			line := undo.FindStringSubmatch(d.read("undo"))
			if line == nil {
				t.Fatalf("no line undoes it:\n%s", d.read("undo"))
			}
			if out, err := d.sh("sh", line[1]); err != nil || d.read(c.home+"/planet") != old || d.read("running") != old {
				t.Errorf("undo: %v\n%s", err, out)
			}
			if left, _ := filepath.Glob(d.home + "/planet?*"); left != nil {
				t.Errorf("left: %s", left)
			}
			if got := d.read("calls"); got != strings.Repeat(c.restart+"\n", 3) {
				t.Errorf("restarted by\n%s", got)
			}
		})
	}
}

// TestOpenWrt checks that the planet survives a firmware upgrade, and that ZeroTier does not begin to write to flash.
func TestOpenWrt(t *testing.T) {
	for name, ownPath := range map[string]bool{"etc/zerotier": false, "etc/mine": true} {
		d := newDevice(t, name, map[string]string{"etc/init.d/zerotier": "", "etc/config/zerotier": "", "etc/sysupgrade.conf": "/etc/other"})
		options := "zerotier.off.config_path='/nowhere'\nzerotier.global.enabled='1'\n"
		if ownPath {
			options += "zerotier.global.config_path='" + d.home + "'\n"
		}
		d.write("uci", options)
		for range 2 {
			if out, err := d.run("sh", install.Shell(planet())); err != nil || strings.Contains(out, "flash memory") != ownPath {
				t.Fatalf("%s: %v; want advice on flash memory: %t\n%s", name, err, ownPath, out)
			}
		}
		if got, want := d.read("etc/sysupgrade.conf"), "/etc/other\n"+d.home+"/\n"; got != want {
			t.Errorf("%s: sysupgrade.conf is %q, want %q", name, got, want)
		}
		if got := d.read("uci"); strings.Contains(got, "zerotier.global.copy_config_path='1'") == ownPath {
			t.Errorf("%s: want copy_config_path only with a new config_path:\n%s", name, got)
		}
	}
}

// TestShells runs the script in each shell that this machine has.
func TestShells(t *testing.T) {
	for _, shell := range []string{"dash", "bash", "busybox sh", "zsh", "ksh", "mksh", "yash"} {
		t.Run(shell, func(t *testing.T) {
			testenv.Program(t, strings.Fields(shell)[0])
			d := newDevice(t, "var/lib/zerotier-one", map[string]string{"systemd": ""})
			if shell != "zsh" { // the script starts sh by itself, which is never zsh under its own name
				d.write("bin/sh", "#!/bin/sh\nexec "+shell+" \"$@\"\n")
			}
			if out, err := d.run(shell, install.Shell(planet())); err != nil || d.read("var/lib/zerotier-one/planet") != d.read("new") {
				t.Errorf("%s: %v\n%s", shell, err, out)
			}
		})
	}
}

// TestRefusals checks that the script changes nothing if it cannot install the planet.
func TestRefusals(t *testing.T) {
	script := install.Shell(planet())
	for name, c := range map[string]struct {
		script, want string
		files        map[string]string
	}{
		"no ZeroTier":           {script, "Install ZeroTier", nil},
		"the root itself":       {script, "identity of the root itself", map[string]string{"systemd": "", "var/lib/zerotier-one/identity.public": "a7971e720d:0:00"}},
		"not an administrator":  {strings.Replace(script, "command -v sudo", "true", 1), "as root", map[string]string{"systemd": "", "user": ""}},
		"half of it downloaded": {script[:len(script)*9/10], "", map[string]string{"systemd": ""}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDevice(t, "var/lib/zerotier-one", c.files)
			d.write("var/lib/zerotier-one/planet", "old")
			out, err := d.run("sh", c.script)
			if err == nil || !strings.Contains(out, c.want) {
				t.Errorf("%v\n%s", err, out)
			}
			if files, _ := filepath.Glob(d.home + "/planet*"); len(files) != 1 || d.read("var/lib/zerotier-one/planet") != "old" {
				t.Errorf("changed: %s", files)
			}
		})
	}
}

// TestNoAnswer: the planet stays, and the script reports which endpoints to look at.
func TestNoAnswer(t *testing.T) {
	d := newDevice(t, "var/lib/zerotier-one", map[string]string{"systemd": ""})
	d.write("new", "another planet, so that the root is never seen")
	out, err := d.run("sh", strings.Replace(install.Shell(planet()), "tries=30", "tries=2", 1))
	if err == nil || !strings.Contains(out, "203.0.113.1:9993") || !strings.Contains(out, `{"settings": {"tcpFallbackRelay": "203.0.113.1/8443"}}`) || undo.FindString(out) == "" {
		t.Errorf("%v\n%s", err, out)
	}
	if got := d.read("var/lib/zerotier-one/planet.before"); got != "" {
		t.Errorf("a device without a planet got the backup %q", got)
	}
}

func TestPowerShell(t *testing.T) {
	script := install.PowerShell(planet())
	_, rest, _ := strings.Cut(script, "FromBase64String('")
	text, _, _ := strings.Cut(rest, "')")
	raw, err := base64.StdEncoding.DecodeString(strings.ReplaceAll(text, "\n", ""))
	if err != nil || !bytes.Equal(raw, planet().AppendBinary(nil)) {
		t.Errorf("%v in\n%s", err, script)
	}
	if left := regexp.MustCompile(`@[A-Z]+@`).FindString(script + install.Shell(planet())); left != "" {
		t.Errorf("%s is not filled in", left)
	}
}

// TestWithoutTCP: if no member serves TCP, the script does not mention it.
func TestWithoutTCP(t *testing.T) {
	d := newDevice(t, "var/lib/zerotier-one", map[string]string{"systemd": ""})
	d.write("new", "another planet, so that the root is never seen")
	script := install.Shell(install.Planet{World: planet().World})
	if out, err := d.run("sh", strings.Replace(script, "tries=30", "tries=2", 1)); err == nil || strings.Contains(out, "tcpFallbackRelay") || !strings.Contains(out, "does not answer yet") {
		t.Errorf("%v\n%s", err, out)
	}
}

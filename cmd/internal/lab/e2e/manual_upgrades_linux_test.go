package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// bring copies a package to all machines.
func (r *reader) bring(version string) (name string) {
	r.Helper()
	files := releaseOf(r.T, version)
	name = pack(r.T, files, version)
	content, err := os.ReadFile(filepath.Join(files, name))
	for _, m := range r.machines {
		if err == nil {
			err = os.WriteFile(m.path("/release/"+name), content, 0o644)
		}
	}
	if err != nil {
		r.Fatal(err)
	}
	return name
}

// packagedCluster installs three members from the package of 0.4.0, and gives the first one the archive of 0.5.0.
func (r *reader) packagedCluster() {
	old, next := r.bring("0.4.0"), r.bring("0.5.0")
	for _, m := range r.machines {
		m.run(r.T, "dpkg", "--install", "/release/"+old)
	}
	r.machines["fra1"].run(r.T, "bash", "-ec", `cd /release; dpkg --extract `+next+` next
		tar -cC next/usr/bin rootd | gzip -1 >rootd-0.5.0-linux-amd64.tar.gz
		rootctl init --name fra1 --endpoint 203.0.113.1:9993; systemctl start rootd
		until rootctl config set member_lost_after 20s; do sleep 0.1; done`) // the machine is busy
	r.join("ams1", "203.0.113.2:9993")
	r.join("nyc1", "203.0.113.3:9993")
	r.allRun("0.4.0")
}

// allRun waits until all members vote, are up with a version, and take no turn.
func (r *reader) allRun(version string) {
	r.Helper()
	r.machines["fra1"].run(r.T, "bash", "-ec", fmt.Sprintf(`trap 'rootctl upgrade status' TERM
		until [ $(rootctl upgrade status | grep -c ' up  *%s ') = 3 ] && [ $(rootctl member list | grep -c ' voter ') = 2 ] &&
			! rootctl status | grep 'under way'; do sleep 0.2; done`, version))
}

// losePower kills all processes of all members. systemd then starts the program of the package, which must run that of the upgrade.
func (r *reader) losePower() {
	r.allRun("0.5.0")
	for _, m := range r.machines {
		m.run(r.T, "bash", "-ec", "systemctl kill --signal KILL rootd; systemctl restart rootd; until rootctl status -o json | grep '\"0.5.0\"'; do sleep 0.2; done")
	}
	r.allRun("0.5.0")
}

// installAtOnce installs the next package on all machines at the same time. No service is restarted.
func (r *reader) installAtOnce() {
	var installs sync.WaitGroup
	for name, m := range r.machines {
		before := m.property(r.T, "MainPID")
		installs.Go(func() {
			out, err := m.command("dpkg", "--install", "/release/rootd_0.5.0_amd64.deb").CombinedOutput()
			after, _ := m.command("systemctl", "show", "rootd", "--value", "--property", "MainPID").Output()
			if err != nil || !strings.Contains(string(out), "rootd 0.5.0 is running") || strings.TrimSpace(string(after)) != before {
				r.Errorf("%s: %v, process %s, then %s\n%s", name, err, before, after, out)
			}
		})
	}
	installs.Wait()
	r.allRun("0.5.0")
}

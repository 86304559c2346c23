package e2e_test

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rootd/rootd/scripts/testenv"
)

// TestSixMachines makes Alice and Bob from machines that have nothing but the programs, with one command on each.
func TestSixMachines(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	testenv.Program(t, "nft")
	t.Parallel()
	files, names := release(t), []string{"a1", "a2", "a3", "b1", "b2", "b3", "router"}
	r := &reader{T: t, machines: map[string]server{}, on: names[0]}
	for i, name := range names {
		r.machines[name] = boot(t, files)
		r.plug(name, i+1)
	}
	members := names[:6]
	r.copyPrograms(members...)
	r.hideBehindNAT("a3", "203.0.113.3", "router")
	run := func(machine, command string) string {
		t.Helper()
		began := time.Now()
		output := r.machines[machine].run(t, "bash", "-ec", command)
		t.Logf("%s, %.1f s: %s\n%s", machine, time.Since(began).Seconds(), command, output)
		return output
	}
	joinLine := func(machine, flags string) string {
		t.Helper()
		return regexp.MustCompile(`sudo rootctl join .*`).FindString(run(machine, "rootctl token create "+flags))
	}
	joinAll := func(line string, machines ...string) { // at the same time, as cloud-init would
		var wg sync.WaitGroup
		for _, name := range machines {
			wg.Go(func() {
				if output, err := r.machines[name].command("timeout", "180", "bash", "-c", line).CombinedOutput(); err != nil {
					t.Errorf("%s: %s: %v\n%s", name, line, err, output)
				}
			})
		}
		wg.Wait()
	}

	began := time.Now()
	run("a1", "rootctl init")
	joinAll(joinLine("a1", "--uses 2"), "a2", "a3")
	joinAll(joinLine("a1", "--second-cluster"), "b1")
	joinAll(joinLine("b1", "--uses 2"), "b2", "b3")
	t.Logf("all commands took %.1f s", time.Since(began).Seconds())

	r.on = "b3"
	status, err := r.retryCommand("rootctl fleet status", step{until: "(?s)( yes\n.*){6}"}, "")
	if err != nil || strings.Count(status, " yes\n") != len(members) {
		t.Fatalf("%v\n%s", err, status)
	}
	t.Logf("both are well after %.1f s:\n%s", time.Since(began).Seconds(), status)
	if list := run("a1", "rootctl member list"); !strings.Contains(list, "203.0.113.3:9993") {
		t.Errorf("the member behind the NAT lacks its public address:\n%s", list)
	}
	for _, name := range members {
		run(name, "systemctl is-enabled rootd")
	}
}

// hideBehindNAT gives a machine a private address. A router takes its public one, and translates it one to one, as cloud providers do.
func (r *reader) hideBehindNAT(name, public, router string) {
	r.Helper()
	m, nat := r.machines[name], r.machines[router]
	move := exec.Command("nsenter", "--target", fmt.Sprint(r.machines[r.on].pid), "--net", "ip", "link", "set", name, "netns", fmt.Sprint(nat.pid), "name", "lan")
	if output, err := move.CombinedOutput(); err != nil {
		r.Fatalf("plug %s into the router: %v: %s", name, err, output)
	}
	nat.run(r.T, "bash", "-ec", strings.ReplaceAll(`
		ip link set lan up; ip address add 10.0.0.1/24 dev lan; ip address add PUBLIC/32 dev eth0; echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'table ip cloud {
			chain in { type nat hook prerouting priority -100; ip daddr PUBLIC dnat to 10.0.0.2; }
			chain out { type nat hook postrouting priority 100; ip saddr 10.0.0.2 snat to PUBLIC; }
		}'`, "PUBLIC", public))
	m.run(r.T, "bash", "-ec", "ip address flush dev eth0; ip address add 10.0.0.2/24 dev eth0; ip route add default via 10.0.0.1")
}

package e2e_test

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

// answerChecks makes a device confirm each pushed configuration and answer the root's ARP requests as clients do, until the test ends.
func (d *device) answerChecks(t *testing.T) {
	t.Helper()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for {
			select {
			case p := <-d.heard:
				if p.Verb() == vl1.VerbNetworkConfig {
					d.send(append(vl1.AppendOK(d.Packet(vl1.VerbOK), vl1.VerbEcho, p.ID()), confirmationOf(p)...))
				}
				if reply := arpReplyTo(p); reply != nil {
					d.send(append(d.Packet(vl1.VerbFrame), reply...))
				}
			case <-t.Context().Done():
				return
			}
		}
	})
}

// arpReplyTo returns the payload of the frame that answers an ARP request at the end of a packet, or nil.
func arpReplyTo(p vl1.Packet) []byte {
	const size, sender, target = 2 + 28, 2 + 8, 2 + 18 // with the EtherType
	b := p.Payload()
	if p.Verb() != vl1.VerbExtFrame || len(b) < 8+size || binary.BigEndian.Uint16(b[len(b)-size:]) != 0x0806 {
		return nil
	}
	request := b[len(b)-size:]
	return slices.Concat(b[:8], request[:sender-1], []byte{2}, request[target:], request[sender:target])
}

// confirmationOf returns the IDs of the network and of the update in a pushed configuration. An unsigned one has that of its packet.
func confirmationOf(p vl1.Packet) []byte {
	chunk := p.Payload()
	network, trailer := slices.Clone(chunk[:8]), chunk[10+binary.BigEndian.Uint16(chunk[8:]):]
	if len(trailer) == 0 {
		return binary.BigEndian.AppendUint64(network, p.ID())
	}
	return append(network, trailer[1:9]...)
}

func TestInvitationPageEndsWhenTheDeviceAnswers(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	v, laptop := s.visitor(0), s.asking(s.home, 1)[0]
	_, at := s.invite("--name", "laptop")
	steps := v.gets(http.StatusOK, "waits for your device", "GET "+at+"?for=linux", "")
	progress := regexp.MustCompile(`/i/\w+/progress\?of=[\w-]+`).FindString(steps)

	v.gets(http.StatusOK, "as laptop", "POST "+at+"/redeem", deviceForm(laptop))
	if code, _ := laptop.join(t, s.home); code != 0 {
		t.Fatalf("the invited device gets %v", code)
	}
	v.gets(http.StatusOK, "Almost there", "GET "+progress, "")

	laptop.answerChecks(t)
	eventually(t, "the page ends", func() bool {
		_, page := v.try(http.MethodGet, progress, "")
		return strings.Contains(page, "You are in") && strings.Contains(page, "as laptop.home.zt")
	})
	s.says("(laptop) has joined home, but reaches nothing: the network has no other device yet", "audit-log")
	s.ctl("network", "device", "block", "home", "laptop")
	v.gets(http.StatusGone, "no longer has access", "GET "+progress, "")
}

func (s *site) setPolicy(text string) {
	s.Helper()
	command := s.command("network", "policy", "set", "home", "-", "--yes", "--no-wait")
	command.Stdin = strings.NewReader(text)
	if output, err := command.CombinedOutput(); err != nil {
		s.Fatalf("the policy %q: %v\n%s", text, err, output)
	}
}

// TestInviteTellsOfPhones goes from a network that no iPhone can join to one that it can, without a file.
func TestInviteTellsOfPhones(t *testing.T) {
	t.Parallel()
	s, foreign := newSite(t, 1), newSite(t, 1)
	home := t.TempDir()
	setUpstream := func(want string, succeeds bool, flags ...string) string {
		t.Helper()
		command := s.command(append([]string{"upstream", "set"}, flags...)...)
		command.Env = append(os.Environ(), "ZEROTIER_HOME="+home) // this machine may have ZeroTier's real planet
		output, err := command.CombinedOutput()
		if (err == nil) != succeeds || !strings.Contains(string(output), want) {
			t.Fatalf("upstream set %q: %v, want %q:\n%s", flags, err, want, output)
		}
		return string(output)
	}
	s.says("Add a computer first", "network", "invite", "home", "--dry-run")
	setUpstream("is not at hand", false)

	planet := readPlanet(t, foreign.Members[0]).AppendBinary(nil)
	for name, raw := range map[string][]byte{"planet": readPlanet(t, s.Members[0]).AppendBinary(nil), "planet.before": planet} {
		if err := os.WriteFile(filepath.Join(home, name), raw, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	setUpstream("planet.before on this machine", true, "--dry-run")

	home = t.TempDir()
	invitation, at := s.invite()
	v, all := s.visitor(0), s.asking(s.home, 2)
	v.gets(http.StatusOK, "is in", "POST "+at+"/redeem", deviceForm(all[0], "planet", hex.EncodeToString(planet[:100])))
	v.gets(http.StatusGone, "used up", "POST "+at+"/redeem", deviceForm(all[1], "planet", hex.EncodeToString(planet)))
	setUpstream("is not at hand", false)
	v.gets(http.StatusOK, "is in", "POST "+at+"/redeem", deviceForm(all[0], "planet", hex.EncodeToString(planet)))
	next, _ := s.invite()
	if next.IPhone.Works || next.IPhone.Command != "rootctl upstream set" || strings.Contains(next.IPhone.Text, "first") {
		t.Errorf("with a planet at hand: %+v", next.IPhone)
	}
	refusal := setUpstream(fmt.Sprintf("invitation %s, run for device %s from 127.0.0.1", invitation.ID, all[0].id.Address), false)
	s.says("none", "upstream", "status")
	setUpstream("answers", true, "--fingerprint", regexp.MustCompile(`--fingerprint (\w+)`).FindStringSubmatch(refusal)[1])
	setUpstream("answers", true)
	if next, _ = s.invite(); !next.IPhone.Works || next.IPhone.Command != "" {
		t.Errorf("with an upstream: %+v", next.IPhone)
	}

	s.says("others from system", "network", "service", "list", "home")
	s.ctl("network", "service", "set", "home", "dns", "--resolver", "off")
	step := regexp.MustCompile(`Android.* run rootctl (.*)`).FindStringSubmatch(s.ctl("network", "invite", "home"))
	if step == nil {
		t.Fatal("invite does not ask for a resolver")
	}
	s.says("others from system", strings.Fields(step[1])...)

	s.setPolicy("tag role is staff or guest\nstaff reaches dns")
	s.says("keep them from the service dns", "network", "invite", "home")
	if output := s.ctl("network", "invite", "home", "--tag", "role=staff"); strings.Contains(output, "names of devices") {
		t.Errorf("a phone that may use the names:\n%s", output)
	}
}

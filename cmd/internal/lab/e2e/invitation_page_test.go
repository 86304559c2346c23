package e2e_test

import (
	"encoding/binary"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rootd/rootd/transport/vl1"
)

// confirmConfigurations makes a device answer each pushed configuration as clients do, until the test ends.
func (d *device) confirmConfigurations(t *testing.T) {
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
			case <-t.Context().Done():
				return
			}
		}
	})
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

func TestInvitationPageEndsAfterTheConfirmation(t *testing.T) {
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

	laptop.confirmConfigurations(t)
	eventually(t, "the page ends", func() bool {
		_, page := v.try(http.MethodGet, progress, "")
		return strings.Contains(page, "You are in") && strings.Contains(page, "as laptop.home.zt")
	})
	s.ctl("network", "device", "block", "home", "laptop")
	v.gets(http.StatusGone, "no longer has access", "GET "+progress, "")
}

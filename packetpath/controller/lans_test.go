package controller

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/packetpath/gateway"
	"github.com/rootd/rootd/transport/vl1"
)

func TestInLAN(t *testing.T) {
	c := lone(t, new(time.Duration))
	const device = 1
	office, lan := gateway.Site{IPv4: netip.MustParseAddr("192.0.2.1")}, netip.MustParsePrefix("192.168.7.0/24")
	tell := func(ip string) vl1.Packet {
		p := vl1.NewPacket(make([]byte, 0, 100), 1, 2, device, vl1.VerbPushDirectPaths)
		p = vl1.AppendPushDirectPaths(p, vl1.DirectPath{Endpoint: netip.MustParseAddrPort(ip + ":9993")})
		if c.Addressed(device, p); len(c.addressLists) > 0 {
			c.lans.take(new(<-c.addressLists))
		}
		return p
	}
	if tell("192.168.7.20"); c.lans.isIn(device, office, lan) {
		t.Error("the addresses of a device that is not at the site count")
	}
	c.lans.expect(deviceKey{1, device}, office)
	if tell("192.168.8.20"); c.lans.isIn(device, office, lan) {
		t.Error("a device in the guest network counts as in the LAN")
	}
	p := tell("192.168.7.20")
	if !c.lans.isIn(device, office, lan) || c.lans.isIn(device, gateway.Site{IPv4: netip.MustParseAddr("192.0.2.2")}, lan) {
		t.Error("the device must be in the LAN, but only while it is at the site")
	}
	if allocations := testing.AllocsPerRun(10, func() { c.Addressed(device, p) }); allocations > 0 {
		t.Errorf("the packet path allocates %v times", allocations)
	}
	if gone := c.lans.changed(c.view.State(), time.Now()); len(gone) != 1 || c.lans.isIn(device, office, lan) {
		t.Errorf("the log does not have the device at the site, and it gets these configurations: %v", gone)
	}
}

// The model of the client answers a relayed packet with its list if it has sent none for 15 s, and a direct one after two minutes.
func TestListsArriveAlthoughTheStandbyGetsMost(t *testing.T) {
	const device, standbyEvery, longestGap = 1, 25, 2 * time.Minute
	list := pushedAddresses{device: device}
	p := vl1.NewPacket(list.start[:0], 1, 2, device, vl1.VerbPushDirectPaths)
	list.size = len(vl1.AppendPushDirectPaths(p, vl1.DirectPath{Endpoint: netip.MustParseAddrPort("192.168.7.20:9993")}))
	for phase := range standbyEvery {
		synctest.Test(t, func(t *testing.T) {
			var lans lanTable
			lans.expect(deviceKey{1, device}, gateway.Site{})
			sent, arrived := time.Now(), time.Now()
			for second := range 1000 {
				time.Sleep(time.Second)
				if second%standbyEvery == phase && time.Since(sent) >= 15*time.Second {
					sent = time.Now()
				}
				isPrompted := len(lans.toPrompt(time.Now())) > 0
				if isPrompted && time.Since(sent) >= 15*time.Second || time.Since(sent) >= 2*time.Minute {
					sent, arrived = time.Now(), time.Now()
					lans.take(&list)
				}
				if gap := time.Since(arrived); gap > longestGap {
					t.Fatalf("phase %d: no list for %v", phase, gap)
				}
			}
		})
	}
}

func TestDeviceWithoutAListIsPromptedOnlyBriefly(t *testing.T) {
	var lans lanTable
	lans.expect(deviceKey{1, 1}, gateway.Site{})
	began, prompts := time.Now(), 0
	for second := range 3600 {
		prompts += len(lans.toPrompt(began.Add(time.Duration(second) * time.Second)))
	}
	if prompts == 0 || prompts > 10 {
		t.Errorf("%d ECHOs in an hour, want 1 to 10", prompts)
	}
}

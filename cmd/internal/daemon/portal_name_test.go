package daemon

import (
	"crypto/tls"
	"net"
	"net/netip"
	"testing"
)

func TestWhenTheServerFollowsItsName(t *testing.T) {
	for name, c := range map[string]struct {
		nameMove
		want nameStep
	}{
		"the router has hairpin NAT":           {nameMove{newAnswers: true}, replaceAddress},
		"it lacks that, and devices are heard": {nameMove{}, ignoreAddress},
		"no device is heard":                   {nameMove{wasDeserted: true}, addAddress},
		"then a job comes":                     {nameMove{wasDeserted: true, jobCame: true}, replaceAddress},
		"a job comes while devices are heard":  {nameMove{jobCame: true}, addAddress},
		"the old address still works":          {nameMove{oldIsOwn: true, newAnswers: true}, ignoreAddress},
		"the name now leads to a proxy":        {nameMove{isProxied: true, wasDeserted: true, jobCame: true}, ignoreAddress},
		"the name leads to the second cluster": {nameMove{isOthers: true, wasDeserted: true}, ignoreAddress},
		"a resolver has the former address":    {nameMove{isJustAfter: true, wasDeserted: true}, ignoreAddress},
		"the former address is back":           {nameMove{isJustAfter: true, newAnswers: true}, replaceAddress},
	} {
		if got := c.step(); got != c.want {
			t.Errorf("%s: step %d, want %d", name, got, c.want)
		}
	}
}

type connFrom struct {
	net.Conn
	from string
}

func (c connFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.from))
}

func TestWhichConnectionIsAJob(t *testing.T) {
	for _, c := range []struct {
		from, name string
		want       bool
	}{
		{"81.0.0.7:4000", jobServerName, true},
		{"81.0.0.7:4000", "zt.example.com", false},
		{"192.168.7.3:4000", jobServerName, false},
		{"[2a01::7]:4000", jobServerName, false},
	} {
		o := new(ownAddresses)
		o.jobs.isOn.Store(true)
		near, far := net.Pipe()
		go func() { _ = tls.Client(far, &tls.Config{ServerName: c.name}).Handshake() }()
		_ = tls.Server(o.watchForJob(connFrom{near, c.from}), new(tls.Config)).Handshake() // it has no certificate
		_ = near.Close()
		if got := !o.jobs.last().IsZero(); got != c.want {
			t.Errorf("%s from %s is a job: %t", c.name, c.from, got)
		}
	}
}

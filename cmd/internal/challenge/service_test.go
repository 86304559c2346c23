package challenge

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"

	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/names"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	home, office = recordstest.Home, recordstest.Office
	domain       = "home.example.com"
	// The last byte of a device's IP address is its ZeroTier address.
	nas, laptop, stranger vl1.Address = 11, 12, 99
)

// member has the networks home and office. Only home has devices.
type member struct {
	testing.TB
	*Service
	log *testLog
}

type testLog struct {
	*recordstest.Log
	isCutOff atomic.Bool
	onSync   func() // nil: none; it plays changes that the member has not applied yet
}

func (l *testLog) Sync(context.Context) error {
	if l.isCutOff.Load() {
		return errors.New("no leader")
	}
	if l.onSync != nil {
		l.onSync()
	}
	return nil
}

func newMemberAt(t testing.TB, level int) *member {
	m := &member{TB: t, log: &testLog{Log: recordstest.New(t, level, home, office)}}
	logger := slog.New(slog.DiscardHandler)
	m.Service = New(Options{
		Cluster: m.log, Names: names.New(m.log.View(), logger), Logger: logger, BehindNAT: func(netip.Addr) bool { return false },
	})
	m.checker.resolver = &fakeResolver{}
	for id, name := range map[vl2.NetworkID]string{home: domain, office: "office.example.com"} {
		m.setNetwork(network.NetworkDNS|network.NetworkServices|network.NetworkRoutes, network.Network{
			ID: id, DNSDomain: name, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.1.0.0/16")}}, Services: []network.Service{dnsService()},
		})
	}
	m.addDevice(nas, "nas")
	m.addDevice(laptop, "laptop")
	return m
}

// newMember returns a member that has certificates on for home.
func newMember(t testing.TB) *member {
	m := newMemberAt(t, build.FeatureLevel)
	m.must(m.turnOn(home, ""))
	return m
}

func dnsService(forwards ...network.Forward) network.Service {
	return network.Service{Name: "dns", Names: true, Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.53")}, Forwards: forwards}
}

func (m *member) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *member) setNetwork(fields network.Fields, to network.Network) {
	m.Helper()
	m.log.Must(&fsm.Network{Op: network.NetworkSet, Set: fields, To: to})
}

func (m *member) setDomain(id vl2.NetworkID, name string) {
	m.Helper()
	m.setNetwork(network.NetworkDNS, network.Network{ID: id, DNSDomain: name})
}

func ipOf(device vl1.Address) netip.Addr { return netip.AddrFrom4([4]byte{10, 1, 0, byte(device)}) }

func (m *member) addDevice(a vl1.Address, name string) {
	m.Helper()
	m.setDevice(network.DeviceAuthorized|network.DeviceName|network.DeviceAddresses,
		network.Device{Address: a, Authorized: true, Name: name, Addresses: []netip.Addr{ipOf(a)}})
}

func (m *member) setDevice(fields network.Fields, to network.Device) {
	m.Helper()
	to.Network = home
	m.log.Must(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: fields, To: to}}})
}

func (m *member) turnOn(id vl2.NetworkID, nameServer string) error {
	_, err := m.SetCertificates(m.Context(), &admin.CertificatesChange{Network: id, On: true, NameServer: nameServer})
	return err
}

func (m *member) allow(device vl1.Address, name string, allowed bool) error {
	_, err := m.AllowCertificate(m.Context(), &admin.CertificateGrantChange{Network: home, Device: device, Name: name, Allowed: allowed})
	return err
}

// valueOf returns a challenge that ends in a number.
func valueOf(n int) string { return fmt.Sprintf("%043d", n) }

func (m *member) post(from vl1.Address, path, body string, header ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequestWithContext(m.Context(), http.MethodPost, path, strings.NewReader(body)), httptest.NewRecorder()
	r.RemoteAddr = netip.AddrPortFrom(ipOf(from), 40000).String()
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	m.deviceRoutes(home).ServeHTTP(w, r)
	return w
}

// send posts a challenge, and checks the status of the answer.
func (m *member) send(from vl1.Address, path, name string, value, wantStatus int) {
	m.Helper()
	if w := m.post(from, path, fmt.Sprintf(`{"subdomain": %q, "txt": %q}`, name, valueOf(value))); w.Code != wantStatus {
		m.Fatalf("%s of %s from %s: %d %s, want %d", path, name, from, w.Code, w.Body, wantStatus)
	}
}

func (m *member) ask(name string, kind uint16) *dns.Msg {
	return m.answer(m.Context(), new(dns.Msg).SetQuestion(name+".", kind))
}

// checkPublic checks the values of a challenge in the public DNS.
func (m *member) checkPublic(name string, values ...int) {
	m.Helper()
	var got, want []string
	for _, rr := range m.ask(challengeLabel+name, dns.TypeTXT).Answer {
		got = append(got, dns.Field(rr, 1))
	}
	for _, v := range values {
		want = append(want, valueOf(v))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		m.Fatalf("%s has the challenges %v, want %v", name, got, want)
	}
}

// checkError checks that an error has a text, or that there is none if the text is "".
func checkError(t testing.TB, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
		t.Errorf("got the error %v, want %q", err, want)
	}
}

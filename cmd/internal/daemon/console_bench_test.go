package daemon

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/cluster"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/geo"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/console"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// BenchmarkConsole measures the pages of a member with many devices in one network, and ten times as many peers:
// go test ./cmd/internal/daemon -run - -bench Console.
func BenchmarkConsole(b *testing.B) {
	for _, devices := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(devices), func(b *testing.B) { benchmarkPages(b, 10*devices, devices) })
	}
}

func benchmarkPages(b *testing.B, peers, devices int) {
	b.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "rootd-console-") //nolint:usetesting // a disk would only delay the preparation
	if err != nil {
		dir = b.TempDir()
	}
	b.Cleanup(func() { os.RemoveAll(dir) })
	cfg := DefaultConfig()
	local := netip.MustParseAddrPort("127.0.0.1:0")
	cfg.DataDir, cfg.Name, cfg.Listen, cfg.Endpoints = dir+"/data", "m1", []netip.AddrPort{local}, []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:9993")}
	cfg.Cluster.Listen, cfg.HTTP.Listen, cfg.Console.Listen, cfg.Frontends.Listen = netip.AddrPort{}, netip.AddrPort{}, local, nil
	m := newMember(&cfg, cluster.ThisMachine(), slog.New(slog.DiscardHandler))
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	if err := m.open(ctx, io.Discard); err != nil {
		b.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- m.serve(ctx) }()
	defer func() {
		stop()
		<-served
		_ = m.close()
	}()
	testenv.Eventually(b, "the member starts", func() bool { return m.cluster.Epoch() != 0 })
	propose := func(c fsm.Command) {
		if _, err := m.cluster.Propose(ctx, c); err != nil {
			b.Fatal(err)
		}
	}
	address := func(i int) vl1.Address { return vl1.Address(uint64(i+1)*0x9e3779b97f%(1<<40-1<<33)) | 1 }
	at := geo.Point{Lat: 52.37, Lon: 4.89}.Unit()
	for first := 0; first < peers; first += fsm.MaxChanges {
		cs := make(fsm.Changes, fsm.MaxChanges)
		for i := range cs {
			n := first + i
			cs[i] = fsm.Change{
				Address: address(n), HasKey: true, Member: m.cluster.ID(), Epoch: m.cluster.Epoch(), Protocol: 12, Major: 1, Minor: 14, Planet: uint64(1 + n%2), HasPosition: true, Position: at,
				V4: netip.AddrPortFrom(netip.AddrFrom4([4]byte{198, 18, byte(n >> 8), byte(n)}), 9993),
			}
			binary.BigEndian.PutUint64(cs[i].Key[:], uint64(n))
		}
		propose(cs)
	}
	lan := vl2.MakeNetworkID(m.dir.Identity.Address, 1)
	propose(&fsm.Network{
		Op: network.NetworkCreate, Set: network.NetworkName | network.NetworkAssign | network.NetworkRoutes | network.NetworkPools, To: network.Network{
			ID: lan, Name: "home", AssignV4: true, Routes: []vl2.Route{{Target: netip.MustParsePrefix("10.0.0.0/8")}},
			Pools: []network.Pool{{First: netip.MustParseAddr("10.0.0.1"), Last: netip.MustParseAddr("10.255.255.254")}},
		},
	})
	for first := 0; first < devices; first += network.MaxDeviceChanges {
		cs := make(network.DeviceChanges, network.MaxDeviceChanges)
		for i := range cs {
			cs[i] = network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceName | network.DeviceOwner, To: network.Device{
				Network: lan, Address: address(first + i), Authorized: true, Name: fmt.Sprintf("Laptop %d of the Office", first+i),
				Owner: fmt.Sprintf("person%d@example.net", (first+i)/4),
			}}
		}
		propose(fsm.Devices{DeviceChanges: cs})
	}
	propose(fsm.Asked{AskedDevices: network.AskedDevices{{Network: lan, Device: vl1.Identity{Address: 0xe000000001}}}}) // one device waits for authorization

	link, err := m.logins.OpenConsole(ctx, admin.ConsoleRequest{Name: "ann"})
	if err != nil {
		b.Fatal(err)
	}
	login, err := url.Parse(link.URL)
	if err != nil {
		b.Fatal(err)
	}
	pages := console.NewServer(ctx, m.answers(), m.logins, m.log)
	var cookie string
	get := func(path string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, path, nil)
		r.Host = login.Host
		r.Header.Set("Cookie", cookie)
		w := httptest.NewRecorder()
		pages.ServeHTTP(w, r)
		return w
	}
	for _, c := range get(login.RequestURI()).Result().Cookies() {
		cookie = c.Name + "=" + c.Value
	}
	one, in := address(7777).String(), "/networks/"+lan.String()
	for _, path := range []string{
		"/", "/map", "/planet", "/changes", "/networks", in, in + "?search=office", in + "?search=nobody", in + "?search=" + one,
		in + "/settings", in + "/rules", in + "/devices/" + one, "/people", "/people/person77@example.net", "/invitations",
		"/devices", "/devices?search=office", "/devices?search=laptop+9999", "/devices?search=person77@", "/devices?search=10.1.",
		"/devices?search=" + one, "/devices?search=" + one[:4], "/devices?search=" + one[:9], "/devices?search=nobody",
		"/peers", "/peers?old=1", "/devices/" + one,
	} {
		b.Run(path, func(b *testing.B) {
			get(path) // the first request waits for counts that later ones reuse
			var took []time.Duration
			before := processorTime()
			for b.Loop() {
				began := time.Now()
				if w := get(path); w.Code != http.StatusOK {
					b.Fatalf("%d %s", w.Code, w.Body)
				}
				took = append(took, time.Since(began))
			}
			b.ReportMetric(float64((processorTime()-before).Microseconds())/1000/float64(len(took)), "cpu-ms/op") // meaningful even on a busy machine
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)*95/100].Microseconds())/1000, "p95-ms")
		})
	}
}

func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

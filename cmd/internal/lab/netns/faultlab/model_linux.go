package faultlab

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
)

// Without real clients, each device runs a process of the lab in their place. It reads the same home directory, and connects a
// [client.Client] to real sockets and a TUN device. It finds other devices in a fixed table, because the model has no ARP.

const (
	modelFamily   = "1.14"
	modelJitter   = 60     // ms
	configEvery   = 60_000 // ms between two requests for the configuration
	modelTick     = 50 * time.Millisecond
	modelDevice   = "zt0"
	etherTypeIPv4 = 0x0800
	usualTTL      = 64
)

// model is the client of one device.
type model struct {
	home    string
	network vl2.NetworkID
	owners  map[netip.Addr]vl1.Address // of the addresses in the virtual network
	sockets []*net.UDPConn             // those for IPv4 first
	tun     *os.File

	mu     sync.Mutex // guards what follows
	client *client.Client
	env    client.Env
}

// runModel serves until ctx ends. Its goroutines end with the process.
func runModel(ctx context.Context, home string) error {
	m := &model{home: home, owners: map[netip.Addr]vl1.Address{}}
	plan, index, err := findPlan(filepath.Base(home))
	if err != nil {
		return err
	}
	o, err := m.readHome(index)
	if err != nil {
		return fmt.Errorf("read the home directory of the model: %w", err)
	}
	o.Sockets, err = m.listen(plan)
	if err != nil {
		return err
	}
	if err := m.openTUN(ctx, deviceIP(index)); err != nil {
		return err
	}
	if m.client, err = client.New(o); err != nil {
		return err
	}
	m.env.Send, m.env.Deliver = m.send, m.deliver
	m.do(func() { m.client.Tick(&m.env) })
	for socket := range m.sockets {
		go m.readSocket(client.Socket(socket))
	}
	go m.readTUN()
	api, err := net.Listen("tcp4", fmt.Sprint("127.0.0.1:", clientPort))
	if err != nil {
		return err
	}
	server := &http.Server{Handler: http.HandlerFunc(m.listRoots), ReadHeaderTimeout: time.Second}
	go func() { _ = server.Serve(api) }() // the lab notices if nothing answers
	m.keepTime(ctx)
	return m.savePlanet()
}

// listRoots answers as the local API of a real client does for /peer, but only with the path that is in use to each root.
func (m *model) listRoots(w http.ResponseWriter, _ *http.Request) {
	var peers []clientPeer
	m.do(func() {
		for _, root := range m.client.Planet().Roots {
			peer := clientPeer{Address: root.Identity.Address.String(), Role: "PLANET"}
			if at, heard := m.client.Route(root.Identity.Address, m.env.Now); at.IsValid() {
				peer.Paths = []clientPath{{Address: fmt.Sprintf("%v/%d", at.Addr(), at.Port()), LastReceive: heard, Preferred: true}}
			}
			peers = append(peers, peer)
		}
	})
	_ = json.NewEncoder(w).Encode(peers) // fails only if the lab has stopped waiting
}

// findPlan returns the plan of a device, and its index in its layout.
func findPlan(name string) (plan faults.DevicePlan, index int, err error) {
	for _, layout := range [][]faults.DevicePlan{faults.DevicePlans(), globeDevices} {
		index = slices.IndexFunc(layout, func(p faults.DevicePlan) bool { return p.Name == name })
		if index >= 0 {
			return layout[index], index, nil
		}
	}
	return plan, 0, fmt.Errorf("the lab has no device %q", name)
}

// readHome returns the options of the client, which has the identity with an index.
func (m *model) readHome(index int) (o client.Options, err error) {
	o = client.Options{Seed: rand.Uint64(), Jitter: modelJitter, Announces: true}
	if o.Family, err = client.FamilyByName(modelFamily); err != nil {
		return o, err
	}
	planet, err := os.ReadFile(filepath.Join(m.home, "planet"))
	if err != nil {
		return o, err
	}
	if o.Planet, _, err = vl1.DecodeWorld(planet); err != nil {
		return o, err
	}
	networks, err := os.ReadDir(filepath.Join(m.home, "networks.d"))
	if err != nil {
		return o, err
	}
	if len(networks) != 1 {
		return o, fmt.Errorf("networks.d has %d files, but the model joins one network", len(networks))
	}
	if m.network, err = vl2.ParseNetworkID(strings.TrimSuffix(networks[0].Name(), ".conf")); err != nil {
		return o, err
	}
	o.Networks = []uint64{uint64(m.network)}
	ids, err := client.ReadIdentities(strings.NewReader(identities), max(len(faults.DevicePlans()), len(globeDevices)))
	if err != nil {
		return o, err
	}
	m.owners[dnsAddress] = m.network.Controller()
	for i, id := range ids {
		m.owners[deviceIP(i)] = id.Address
	}
	o.Identity = ids[index]
	return o, nil
}

// savePlanet keeps the planet for the next start, as a real client does.
func (m *model) savePlanet() (err error) {
	m.do(func() {
		err = os.WriteFile(filepath.Join(m.home, "planet"), m.client.Planet().AppendBinary(nil), 0o600)
	})
	return err
}

// listen opens the usual port and a random one in each family of the device, and returns how many sockets each family has.
func (m *model) listen(plan faults.DevicePlan) (sockets [2]int, err error) {
	for family, place := range []*internet.Place{plan.IPv4, plan.IPv6} {
		if place == nil {
			continue
		}
		for _, port := range []int{clientPort, 0} {
			conn, err := net.ListenUDP([]string{"udp4", "udp6"}[family], &net.UDPAddr{Port: port})
			if err != nil {
				return sockets, err
			}
			m.sockets = append(m.sockets, conn)
			sockets[family]++
		}
	}
	return sockets, nil
}

func (m *model) openTUN(ctx context.Context, ip netip.Addr) error {
	fd, err := internet.OpenTUN(modelDevice)
	if err != nil {
		return err
	}
	m.tun = os.NewFile(uintptr(fd), modelDevice)
	address := netip.PrefixFrom(ip, netip.MustParsePrefix(subnet).Bits())
	cmd := exec.CommandContext(ctx, "ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(fmt.Sprintf("address add %v dev %s\nlink set %[2]s up\n", address, modelDevice))
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("set up %s: %w: %s", modelDevice, err, bytes.TrimSpace(output))
	}
	return nil
}

// do runs one event of the client.
func (m *model) do(event func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.env.Now = max(m.env.Now, time.Now().UnixMilli())
	event()
}

// keepTime runs the timers of the client until ctx ends.
func (m *model) keepTime(ctx context.Context) {
	var nextRequest int64
	for faults.Sleep(ctx, modelTick) == nil {
		m.do(func() {
			m.client.Tick(&m.env)
			if m.env.Now >= nextRequest {
				nextRequest = m.env.Now + configEvery
				m.client.RequestConfig(&m.env, m.network)
			}
		})
	}
}

func (m *model) readSocket(socket client.Socket) {
	buffer := make([]byte, vl1.MaxPacket)
	for {
		size, from, err := m.sockets[socket].ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}
		m.do(func() { m.client.Receive(&m.env, socket, from, buffer[:size]) })
	}
}

// send ignores errors, as a real client does: the probes see the loss.
func (m *model) send(_ *client.Client, from client.Socket, to netip.AddrPort, ttl uint8, b []byte) {
	conn := m.sockets[from]
	if ttl != 0 {
		setTTL := ipv4.NewConn(conn).SetTTL
		if to.Addr().Is6() {
			setTTL = ipv6.NewConn(conn).SetHopLimit
		}
		_ = setTTL(int(ttl))
		defer func() { _ = setTTL(usualTTL) }()
	}
	_, _ = conn.WriteToUDPAddrPort(b, to)
}

func isIPv4(packet []byte) bool { return len(packet) >= ipv4.HeaderLen && packet[0]>>4 == ipv4.Version }

func (m *model) readTUN() {
	const destinationAt = 16
	buffer := make([]byte, client.MaxFrame)
	for {
		size, err := m.tun.Read(buffer)
		if err != nil {
			return
		}
		packet := buffer[:size]
		if !isIPv4(packet) {
			continue
		}
		to, known := m.owners[netip.AddrFrom4([4]byte(packet[destinationAt:]))]
		if known {
			// It fails only for another network, or a larger packet.
			m.do(func() { _ = m.client.SendEthernet(&m.env, uint64(m.network), to, etherTypeIPv4, packet) })
		}
	}
}

func (m *model) deliver(_ *client.Client, _ vl1.Address, _ uint8, packet []byte) {
	if isIPv4(packet) {
		_, _ = m.tun.Write(packet) // the probes see the loss
	}
}

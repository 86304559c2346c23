package admission

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/netadmin"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/snapshot/restore"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// stepsByWay has the steps of each way in. [TestHistories] fails for a way without any.
var stepsByWay = map[guard.Way][]func(*history) *step{
	guard.Command: {
		(*history).authorize, (*history).authorize, (*history).block, (*history).forget, (*history).rename, (*history).setRole,
		(*history).give, (*history).placeRouter, (*history).savePolicy, (*history).saveOpenPage, (*history).setAudience,
		(*history).confirm, (*history).confirm, (*history).renameNetwork, (*history).saveFlowRules, (*history).setGateway,
		(*history).unblock, (*history).blockByMistake, (*history).invite, (*history).changePerson, (*history).changePerson,
		(*history).unblockPerson, (*history).setPublic, (*history).changeSecret,
	},
	guard.FrontEnd:   {(*history).sendRecordBack, (*history).sendRecordBack, (*history).sendRecordBack, (*history).renameNetworkAtFrontEnd},
	guard.File:       {(*history).applyFile},
	guard.Table:      {(*history).importTable},
	guard.Adoption:   {(*history).adopt},
	guard.Invitation: {(*history).redeem, (*history).redeem, (*history).redeem, (*history).walkIn},
	guard.SignIn:     {(*history).signIn},
	guard.Revocation: {(*history).revokeInvitation, (*history).blockPerson},
	guard.Timer:      {(*history).passTime},
	guard.Restore:    {(*history).restore},
}

const (
	firstDevice  vl1.Address = 0x1a00000001
	exitNode                 = firstDevice + 3
	roleLine                 = "tag role is admin or staff or guest\n"
	hookName                 = "chat"
	idleSentence             = "everybody reaches staff except guest"
)

var (
	subnet   = netip.MustParsePrefix("10.20.0.0/24")
	lan      = netip.MustParsePrefix("192.168.7.0/24")
	routerIP = netip.MustParseAddr("10.20.0.3")
	people   = []string{"ann@example.net", "ben@example.net"}
)

// nobodySeen is the presence of a member that no device has asked.
type nobodySeen struct{ netadmin.Presence }

func (nobodySeen) Seen(context.Context, *network.Entry, vl1.Address, vl1.Address) (netadmin.Observations, bool) {
	return nil, true
}

func (nobodySeen) SeenLater(context.Context, *network.Entry, []vl1.Address) func() netadmin.Observations {
	return func() netadmin.Observations { return nil }
}
func (nobodySeen) CloneSources(vl1.Address) []netip.Addr     { return nil }
func (nobodySeen) Foreign(vl1.Address) *admin.UpstreamDevice { return nil }

// setUp makes a network with a policy, a router, an exit node, a DNS record and a rule for sign-ins.
func (h *history) setUp() {
	c := must(admin.NewNetwork("home", subnet.String(), false, nil))
	c.ID, c.Routes = h.id, append(c.Routes, admin.NetworkRoute{Target: lan, Via: routerIP})
	c.Pools[0].Last = netip.MustParseAddr("10.20.0.9") // the next hops take two, which leaves seven for eight devices
	must(h.networks.CreateNetwork(h.operator(), c))
	table := "address,name,ip\n1a00000001,nas,\n1a00000002,kiosk,\n1a00000003,router,10.20.0.3\n1a00000004,vps,\n"
	must(h.networks.ImportDevices(h.operator(), &admin.DeviceImport{Network: h.id, File: []byte(table)}))
	c = h.policyChange(false)
	c.GatewayRoutes = h.exitRoute("kiosk", oneOf(h, "staff", "admin"))
	c.Services = []admin.NetworkService{{Name: "dns", DNS: true, Addresses: []netip.Addr{netip.MustParseAddr("10.20.0.53")}}}
	c.Records = []string{"www CNAME " + oneOf(h, "nas", "kiosk", "vps")}
	c.Mark(&c.GatewayRoutes, &c.Services, &c.Records)
	must(h.networks.ChangeNetwork(h.operator(), c))
	must(h.SetSignInPolicy(h.operator(), &admin.SignInPolicy{
		Network: h.id, Domains: []string{"example.net"}, ForSeconds: 900,
		Tags: []admin.GroupTag{{Group: "admins", DeviceTag: h.role("admin")}, {Group: "guests", DeviceTag: h.role("guest")}},
	}))
}

func (h *history) operator() context.Context {
	return admin.WithAttempt(h.ctx, &admin.Attempt{By: "olga", What: "change"})
}

// anyOperator is now and then one with the role networks.
func (h *history) anyOperator(s *step) context.Context {
	s.limited = oneOf(h, true, false, false)
	if !s.limited {
		return h.operator()
	}
	s.what += ", with the role networks"
	return admin.WithRights(h.operator(), &admin.Rights{Role: admin.ConsoleNetworks})
}

func (h *history) shown() *admin.Network { return must(h.networks.ShowNetwork(h.ctx, h.id)) }

func (h *history) role(name string) admin.DeviceTag { return must(h.shown().ParseTag("role=" + name)) }

// anyDevice prefers those that the network does not have at first.
func (h *history) anyDevice() vl1.Address {
	return firstDevice + oneOf[vl1.Address](h, 0, 1, 2, 3, 4, 4, 4, 5, 5, 5, 6, 7)
}

func (h *history) stored(a vl1.Address) *network.Device {
	return h.state().Networks.DeviceOrEmpty(h.id, a)
}

// anyName is one that the policy, a route or a record may have, or a new one.
func (h *history) anyName() string {
	h.names++
	fresh := fmt.Sprint("pc", h.names)
	return oneOf(h, "nas", "nas", "kiosk", "kiosk", "vps", fresh, fresh, fresh, fresh)
}

// wordFor returns the name of a device, or else everybody.
func (h *history) wordFor(a vl1.Address) string {
	if name := h.stored(a).Name; name != "" {
		return name
	}
	return "everybody"
}

func (h *history) policyText(isIdle bool) string {
	nas, kiosk := h.wordFor(firstDevice), h.wordFor(firstDevice+1)
	text := roleLine + "future person ann@example.net\n"
	for _, sentence := range []string{
		"everybody except guest reaches " + nas + " on tcp/1", "everybody except guest reaches " + kiosk + " on tcp/3",
		"admin reaches everybody on tcp/5", "guest reaches " + kiosk + " on tcp/7", "staff reaches " + nas + " on tcp/9",
		"ann@example.net reaches " + nas + " on tcp/11", "everybody except " + kiosk + " reaches staff on tcp/13",
	} {
		if oneOf(h, true, false) {
			text += sentence + "\n"
		}
	}
	if isIdle {
		text += idleSentence + " on tcp/15\n"
	}
	return text + "admin reaches admin on tcp/17\n"
}

func (h *history) policyChange(isIdle bool) *admin.Change {
	c := &admin.Change{ID: h.id, Policy: h.policyText(isIdle)}
	c.Mark(&c.Policy)
	return c
}

func (h *history) exitRoute(audience ...string) []admin.GatewayRoute {
	return []admin.GatewayRoute{{Target: admin.Internet, Through: []string{exitNode.String()}, For: audience}}
}

// devicesAPI is the admin API, or the one for front ends.
type devicesAPI func(context.Context, *admin.DeviceChanges) ([]admin.Device, error)

func (h *history) changeDevice(s *step, api devicesAPI, c *admin.DeviceChange) *step {
	s.device, s.what = c.Address, fmt.Sprintf("%s %s", s.what, c.Address)
	var changed []admin.Device
	changed, s.err = api(h.anyOperator(s), &admin.DeviceChanges{Network: h.id, Devices: []admin.DeviceChange{*c}})
	for i := range changed {
		s.told = append(s.told, changed[i].Warnings...)
		if changed[i].Authorized {
			s.admitted = append(s.admitted, changed[i].Address)
		}
	}
	return s
}

func (h *history) authorize() *step {
	c := &admin.DeviceChange{Address: h.anyDevice(), ForSeconds: oneOf[uint32](h, 0, 200, 5000)}
	c.Authorized = true
	c.Mark(&c.Authorized, &c.ForSeconds)
	return h.changeDevice(&step{what: fmt.Sprintf("authorize for %d s", c.ForSeconds)}, h.networks.ChangeDevices, c)
}

func (h *history) block() *step { return h.blockDevice(h.anyDevice()) }

func (h *history) blockDevice(a vl1.Address) *step {
	c := &admin.DeviceChange{Address: a}
	c.Mark(&c.Authorized)
	s := h.changeDevice(&step{what: "block", movesFlag: true}, h.networks.ChangeDevices, c)
	if s.err == nil {
		h.ended.blocked[a] = true
	}
	return s
}

func (h *history) unblock() *step { return h.unblockDevice(h.anyDevice()) }

func (h *history) unblockDevice(a vl1.Address) *step {
	c := &admin.DeviceChange{Address: a, Unblock: true, Authorized: true}
	c.Mark(&c.Authorized)
	s := h.changeDevice(&step{what: "unblock", movesFlag: h.stored(a).Block.IsSet()}, h.networks.ChangeDevices, c)
	if s.err == nil && !h.stored(a).Barred() {
		delete(h.ended.blocked, a)
	}
	return s
}

// blockByMistake blocks a device that is in, and unblocks it at once.
func (h *history) blockByMistake() *step {
	a := h.anyDevice()
	was := h.stored(a)
	if !was.Authorized || h.level < network.BlockLevel || h.ended.people[was.Owner] {
		return &step{what: "nothing"}
	}
	if s := h.blockDevice(a); s.err != nil {
		return s
	}
	s := h.unblockDevice(a)
	s.what = "block and " + s.what
	s.changesNothing = true
	return s
}

func (h *history) forget() *step {
	return h.changeDevice(&step{what: "forget"}, h.networks.ChangeDevices, &admin.DeviceChange{Address: h.anyDevice(), Forget: true})
}

func (h *history) rename() *step {
	c := &admin.DeviceChange{Address: oneOf(h, firstDevice, firstDevice+1, h.anyDevice())}
	c.Name = h.anyName()
	c.Mark(&c.Name)
	return h.changeDevice(&step{what: "name " + c.Name + " for", renames: true}, h.networks.ChangeDevices, c)
}

func (h *history) roleChange(role string) *admin.DeviceChange {
	c := &admin.DeviceChange{Address: h.anyDevice()}
	if role != "" {
		c.Tags = []admin.DeviceTag{h.role(role)}
	}
	c.Mark(&c.Tags)
	return c
}

func (h *history) setRole() *step {
	role := oneOf(h, "", "", "guest", "staff", "admin")
	c := h.roleChange(role)
	was := h.stored(c.Address)
	s := h.changeDevice(&step{what: "role " + role + " for"}, h.networks.ChangeDevices, c)
	if s.err == nil {
		h.noteRole(was, role)
	}
	return s
}

// noteRole remembers that an operator has given a device another role.
func (h *history) noteRole(was *network.Device, role string) {
	n, _ := h.state().Networks.Network(h.id)
	had := strings.TrimPrefix(n.TagsText(was.Tags), "role=")
	if had == role {
		return
	}
	delete(h.ended.byHand, was.Address)
	if role != "" {
		h.ended.byHand[was.Address] = role
	}
	if had == "admin" && len(was.Reasons()[0].Tags) == 0 {
		h.ended.revoked[was.Address] = true
	}
}

func (h *history) give() *step {
	q := &admin.DeviceOwner{Network: h.id, Device: h.anyDevice(), Owner: oneOf(h, people...)}
	s := &step{what: fmt.Sprintf("give %s to %s", q.Device, q.Owner), device: q.Device}
	given, err := h.GiveDevice(h.anyOperator(s), q)
	s.told, s.err = strings.Split(given.Warnings, "\n"), err
	return s
}

func (h *history) placeRouter() *step {
	c := &admin.DeviceChange{Address: h.anyDevice()}
	c.Addresses = []netip.Addr{routerIP}
	c.Mark(&c.Addresses)
	return h.changeDevice(&step{what: "address of the router for", routes: true}, h.networks.ChangeDevices, c)
}

func (h *history) changeNetwork(what string, c *admin.Change) *step {
	n, err := h.networks.ChangeNetwork(h.operator(), c)
	if err != nil {
		return &step{what: what, err: err}
	}
	return &step{what: what, told: n.Warnings}
}

func (h *history) savePolicy() *step {
	c := h.policyChange(oneOf(h, true, false, false))
	return h.changeNetwork(fmt.Sprintf("policy %q", c.Policy), c)
}

// saveOpenPage opens the page of the policy, and saves one that is open.
func (h *history) saveOpenPage() *step {
	opened := h.policyChange(false)
	opened.Revision = h.shown().Revision
	h.pages = append(h.pages, opened)
	c := oneOf(h, h.pages...)
	s := h.changeNetwork(fmt.Sprintf("page of revision %d with %q", c.Revision, c.Policy), c)
	s.isStale = c.Revision != opened.Revision
	return s
}

func (h *history) setAudience() *step {
	c := &admin.Change{ID: h.id}
	c.GatewayRoutes = h.exitRoute(oneOf(h, "staff", "guest", "kiosk", h.wordFor(h.anyDevice())))
	c.Mark(&c.GatewayRoutes)
	return h.changeNetwork(fmt.Sprint("exit node for ", c.GatewayRoutes[0].For), c)
}

func (h *history) setGateway() *step {
	c := &admin.Change{ID: h.id}
	c.GatewayRoutes = h.exitRoute(oneOf(h, "staff", "guest", "kiosk"))
	c.GatewayRoutes[0].Through = []string{oneOf(h, exitNode, firstDevice).String()}
	if oneOf(h, true, false, false) {
		c.GatewayRoutes = nil
	}
	c.Mark(&c.GatewayRoutes)
	return h.changeNetwork(fmt.Sprint("gateways ", c.GatewayRoutes), c)
}

// saveFlowRules replaces the policy by rules. Each has a comment that the model reads.
func (h *history) saveFlowRules() *step {
	admins := h.role("admin")
	text := fmt.Sprintf("tag role id %d enum %d admin enum %d staff enum %d guest;\naccept ethertype arp;\n",
		admins.ID, admins.Value, h.role("staff").Value, h.role("guest").Value)
	for _, rule := range []string{
		"accept ipprotocol tcp and dport 19 and tseq role admin; # admin reaches everybody on tcp/19\n",
		"accept ipprotocol tcp and dport 21 and tseq role guest; # guest reaches everybody on tcp/21\n",
		"accept ipprotocol tcp and dport 23; # everybody reaches everybody on tcp/23\n",
	} {
		if oneOf(h, true, false) {
			text += rule
		}
	}
	c := must(admin.ParseRules([]byte(text + "drop;\n")))
	c.ID = h.id
	c.Mark(&c.Policy, &c.GatewayRoutes)
	return h.changeNetwork(fmt.Sprintf("rules %q", text), c)
}

func (h *history) setPublic() *step {
	c := &admin.Change{ID: h.id}
	c.Public = !h.shown().Public && oneOf(h, true, false)
	c.Mark(&c.Public)
	return h.changeNetwork(fmt.Sprint("public: ", c.Public), c)
}

// walkIn is a device that asks for the network. No rule judges that: the way in was judged when it opened.
func (h *history) walkIn() *step {
	a := h.anyDevice()
	was := h.stored(a)
	h.machine.Must(fsm.Asked{AskedDevices: network.AskedDevices{{Network: h.id, Device: vl1.Identity{Address: a}}}})
	s := &step{what: a.String() + " asks", device: a, admitted: []vl1.Address{a}, noAnswer: true, by: publicWay}
	if !was.Authorized && h.stored(a).Authorized {
		h.ended.strangers[a] = true
	}
	return s
}

// changeSecret gives a webhook a new secret, or removes it.
func (h *history) changeSecret() *step {
	h.names++
	hook := &records.Webhook{Key: hookName, Target: fmt.Append(nil, "secret ", h.names)}
	hook.Name, hook.Host = hookName, oneOf(h, "chat.example", "chat.example", "chat.example", "pager.example", "")
	must(0, h.records.Edit(guard.By(h.operator(), guard.Command), "webhook", func(tx *records.Tx) error {
		if hook.Host == "" {
			records.Webhooks.Delete(tx, hookName)
		} else {
			records.Webhooks.Put(tx, hook)
		}
		return nil
	}))
	return &step{what: fmt.Sprintf("webhook at %q with %s", hook.Host, hook.Target)}
}

func (h *history) anyNetworkName() string { return oneOf(h, "home", "lab", "Lab") }

func (h *history) networkRename() *admin.Change {
	c := &admin.Change{ID: h.id}
	c.Name = h.anyNetworkName()
	c.Mark(&c.Name)
	return c
}

func (h *history) renameNetwork() *step {
	c := h.networkRename()
	return h.changeNetwork("call the network "+c.Name, c)
}

func (h *history) renameNetworkAtFrontEnd() *step {
	c := h.networkRename()
	_, err := netadmin.NewFrontEnds(h.networks, nil).ChangeNetwork(h.ctx, c)
	return &step{what: "call the network " + c.Name, err: err}
}

// confirmation is a change whose warnings an operator is looking at.
type confirmation struct {
	change *admin.Change
	shown  []string
}

// confirm previews a policy, and confirms one that was previewed. Its author knows only what the preview has shown.
func (h *history) confirm() *step {
	c := h.policyChange(false)
	preview, err := h.networks.PreviewChange(h.operator(), &admin.Proposal{Change: c})
	if err != nil {
		return &step{what: "preview", err: err}
	}
	c.Plan = preview.Plan
	h.confirmations = append(h.confirmations, confirmation{c, admin.Warnings(preview.Effects)})
	confirmed := oneOf(h, h.confirmations...)
	s := h.changeNetwork(fmt.Sprintf("confirm %q", confirmed.change.Policy), confirmed.change)
	s.told = confirmed.shown
	return s
}

// sendRecordBack is a front end that reads a device, and saves one that it has read. It shows no warnings.
func (h *history) sendRecordBack() *step {
	d := h.stored(h.anyDevice())
	read := admin.DeviceChange{Address: d.Address}
	read.Name, read.Authorized = d.Name, oneOf(h, true, d.Authorized)
	read.Mark(&read.Name, &read.Authorized)
	h.readRecords = append(h.readRecords, read)
	c := oneOf(h, h.readRecords...)
	s := &step{what: fmt.Sprintf("save %q, %v, as", c.Name, c.Authorized), noAnswer: true}
	h.changeDevice(s, netadmin.NewFrontEnds(h.networks, nil).ChangeDevices, &c)
	s.limited = true
	return s
}

// applyFile exports the network, and applies a file that was exported.
func (h *history) applyFile() *step {
	h.files = append(h.files, []byte(must(h.networks.ExportNetwork(h.ctx, h.id)).File))
	i := h.random.IntN(max(1, len(h.files)-1))
	q := &admin.NetworkFile{File: h.files[i], Prune: oneOf(h, true, false), Readmit: oneOf(h, true, false, false)}
	s := &step{what: fmt.Sprintf("apply file %d of %d, prune %v, readmit %v", i+1, len(h.files), q.Prune, q.Readmit), readmit: q.Readmit}
	applied, err := h.networks.ApplyNetwork(h.anyOperator(s), q)
	s.err = err
	if err != nil {
		return s
	}
	s.told = admin.Warnings(applied.Effects)
	for _, d := range applied.Differences {
		if slices.ContainsFunc(d.Settings, func(s admin.SettingDifference) bool { return s.Key == "authorized" }) {
			s.admitted = append(s.admitted, must(vl1.ParseAddress(d.ID)))
		}
	}
	return s
}

func (h *history) importTable() *step {
	a := h.anyDevice()
	table := oneOf(h, "address,name\n%s,%s\n", "address,name,authorized\n%s,%s,yes\n", "address,name,tags\n%s,%s,role=staff\n",
		"address,name,tags\n%s,%s,role=admin\n")
	q := &admin.DeviceImport{Network: h.id, File: fmt.Appendf(nil, table, a, h.anyName()), Readmit: oneOf(h, true, false, false)}
	s := &step{what: fmt.Sprintf("import %q, readmit %v", q.File, q.Readmit), device: a, readmit: q.Readmit}
	s.renames = !strings.Contains(table, "tags")
	imported, err := h.networks.ImportDevices(h.anyOperator(s), q)
	s.err = err
	if err != nil {
		return s
	}
	s.told = admin.Warnings(imported.Effects)
	for _, d := range imported.Devices {
		if slices.Contains(d.Changes, "authorized") {
			s.admitted = append(s.admitted, d.Address)
		}
	}
	return s
}

// adopt takes the network over once more, with a device that it may have blocked, and another one, whose name or policy may be wrong.
func (h *history) adopt() *step {
	d := admin.DeviceChange{Address: h.anyDevice(), Authorized: true}
	d.Mark(&d.Authorized)
	other := admin.Change{ID: h.id + 1}
	other.Name, other.Policy = h.anyNetworkName(), roleLine+oneOf(h, idleSentence, "staff reaches guest")
	other.Mark(&other.Name, &other.Policy)
	devices := []admin.DeviceChange{d}
	both := []admin.Adopted{{ID: h.id, Devices: devices}, {Change: other, Devices: devices}}
	_, err := h.networks.AdoptNetworks(h.operator(), &admin.NetworksAdoption{Networks: both})
	return &step{what: fmt.Sprintf("adopt %s with %q", other.Name, other.Policy), err: err}
}

// dueEnds returns the changes that the leader proposes at the end of grants.
func (h *history) dueEnds() (changes network.DeviceChanges) {
	now := time.Now().UnixMilli()
	for d := range h.state().Networks.Devices(h.id) {
		switch end := d.NextEnd(); {
		case end == 0 || end > now: // nothing has ended yet
		case len(d.Grants) > 0:
			changes = append(changes, network.DeviceChange{Set: network.DeviceGrants, To: *d.At(now)})
		default:
			lapsed := network.Device{Network: h.id, Address: d.Address, Lapsed: true}
			changes = append(changes, network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceLapsed, To: lapsed})
		}
	}
	return changes
}

func (h *history) hasDueEnd() bool { return len(h.dueEnds()) > 0 }

func (h *history) passTime() *step {
	pause := oneOf(h, 150*time.Second, 150*time.Second, 1000*time.Second)
	passInBubble(pause)
	if changes := h.dueEnds(); len(changes) > 0 {
		must(h.log.Change(guard.By(h.ctx, guard.Timer), "end", fsm.Devices{DeviceChanges: changes})) // no rule may refuse an end
	}
	return &step{what: fmt.Sprint(pause, " pass")}
}

// restore saves the network, and restores an archive that was saved.
func (h *history) restore() *step {
	now := h.state()
	h.archives = append(h.archives, now)
	i, forgotten := h.random.IntN(max(1, len(h.archives)-1)), oneOf(h, true, false)
	request := &guard.Request{Way: guard.Restore, Readmit: oneOf(h, true, false, false)}
	s := &step{readmit: request.Readmit}
	s.what = fmt.Sprintf("restore archive %d of %d, readmit %v, forgotten %v", i+1, len(h.archives), request.Readmit, forgotten)
	s.archive = h.archives[i].Networks.Only(func(id vl2.NetworkID) bool { return id == h.id })
	restored, differences := records.PlanRestore(now, h.archives[i], restore.Scope{Networks: s.archive, Cluster: oneOf(h, true, false)})
	judged, err := h.log.Guard().TryRestoreWith(guard.With(h.operator(), request), now, s.archive, restored, forgotten)
	s.err = err
	if err != nil {
		return s
	}
	s.told = slices.Concat(admin.Warnings(request.Effects()), snapshot.NetworkOpenings(now.Networks, judged.After), differences.Openings)
	for d := range judged.After.Devices(h.id) {
		if s.tells("back in network", d.Address.String()) {
			s.admitted = append(s.admitted, d.Address)
		}
	}
	var data []byte
	must(0, judged.Archived.Records(func(record []byte) error {
		data = append(data, record...)
		return nil
	}))
	id := fsm.RestoreID{1, byte(len(h.archives))}
	h.machine.Must(&fsm.RestoreNetworks{ID: id, Step: fsm.RestoreBegin})
	h.machine.Must(&fsm.RestoreNetworks{ID: id, Step: fsm.RestorePart, Data: data})
	if changes := now.Records.ChangesTo(restored); len(changes) > 0 {
		h.machine.Must(&fsm.RestoreRecords{ID: id, Changes: changes})
	}
	h.machine.Must(&fsm.RestoreNetworks{ID: id, Step: fsm.RestoreEnd, Seq: 1, Readmit: request.Readmit})
	if len(judged.Forgotten) > 0 {
		must(h.log.Change(guard.By(h.operator(), guard.Restore), "forgotten", &fsm.Batch{Commands: judged.Forgotten}))
	}
	return s
}

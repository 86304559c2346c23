package netadmin

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/devicetable"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// tableImport is the difference between a table and one state of a network.
type tableImport struct {
	nets    *network.Set
	network *network.Network
	rules   *admin.Network // has the names of tags and capabilities
	table   *devicetable.Table
	readmit bool

	edits    []edit // of the rows that change something
	owners   NewOwners
	mistakes devicetable.Mistakes
	wanted   map[netip.Addr]*devicetable.Row // the IP addresses in the table

	keptOut    []*devicetable.Row // were shut out, and stay out
	dismissed  []*devicetable.Row // were authorized, and are shut out
	keptRights []*devicetable.Row // have tags or capabilities, and an empty cell for them
	keptOwners []*devicetable.Row // belong to an e-mail address or an account, and have a plain name for the owner
}

// edit is the change that one row makes.
type edit struct {
	network.DeviceChange
	row *devicetable.Row
	old *network.Device // nil: the device is new
}

func (e *edit) authorizes() bool { return e.Set&network.DeviceAuthorized != 0 && e.To.Authorized }

// planImport compares each row with its device. It finds what the log would refuse, because the log names only the first mistake, and
// not its row.
func planImport(nets *network.Set, n *network.Network, table *devicetable.Table, readmit bool) *tableImport {
	p := &tableImport{
		nets: nets, network: n, rules: &admin.Network{NetworkSettings: describeSettings(n)}, table: table, readmit: readmit,
		mistakes: slices.Clone(table.Mistakes), wanted: map[netip.Addr]*devicetable.Row{}, owners: NewOwners{},
	}
	for i := range table.Rows {
		row := &table.Rows[i]
		old, _ := nets.Device(n.ID, row.Address)
		e, err := p.edit(row, old)
		if err != nil {
			p.mistakes.Add(row.Number, err)
		}
		if e.Set != 0 {
			if p.edits == nil {
				p.edits = make([]edit, 0, len(table.Rows)-i)
			}
			p.edits = append(p.edits, e)
		}
	}
	p.checkHolders()
	return p
}

func (p *tableImport) edit(row *devicetable.Row, old *network.Device) (edit, error) {
	e := edit{row: row, old: old, To: network.Device{Network: p.network.ID, Address: row.Address}}
	if old == nil {
		e.Set, old = network.DeviceName, &noDevice // a row with nothing but an address adds its device, too
	}
	if row.Name != "" && row.Name != devicetable.CleanName(old.Name) {
		e.Set, e.To.Name = e.Set|network.DeviceName, row.Name
	}
	e.setSwitches(old)
	e.setNoteAndWatch(old)
	if row.SharedIPs != nil && !slices.Equal(row.SharedIPs, old.Shared) {
		e.Set, e.To.Shared = e.Set|network.DeviceShared, row.SharedIPs
	}
	p.setOwner(&e, old)
	err := errors.Join(p.setAccess(&e, old), p.setAddresses(&e, old), p.setTags(&e, old), p.setCapabilities(&e, old), e.pin(old))
	err = errors.Join(err, cmp.Or(admin.CheckValue(&admin.DeviceSettings{Name: e.To.Name, Note: e.To.Note}, nil), e.To.Check()))
	if e.Set != 0 && e.Set&network.DeviceAuthorized == 0 {
		e.Set |= network.DeviceKeepAccess
	}
	keepsTags := p.table.HasTags && row.Tags == "" && len(old.Tags) > 0
	keepsCapabilities := p.table.HasCapabilities && row.Capabilities == "" && len(old.Capabilities) > 0
	if keepsTags || keepsCapabilities {
		p.keptRights = append(p.keptRights, row)
	}
	return e, err
}

// setSwitches applies the columns of yes and no.
func (e *edit) setSwitches(old *network.Device) {
	change := admin.DeviceChange{DeviceSettings: describeDeviceSettings(old)}
	e.row.ApplySwitches(&change)
	e.To.NoAutoAssign = change.NoAutoAssign // the order of the commands depends on it, even if it stays
	for _, s := range plainDeviceSettings {
		if slices.Contains(change.Set, s.name) {
			s.toLog(&change.DeviceSettings, &e.To)
			e.Set |= s.field
		}
	}
}

func (e *edit) setNoteAndWatch(old *network.Device) {
	if note, differs := cellValue(e.row.Note, devicetable.CleanNote(old.Note)); differs && (old.Note == "" || !e.row.KeepsNote) {
		e.Set, e.To.Note = e.Set|network.DeviceNote, note
	}
	if seconds := e.row.WatchSeconds; seconds != nil && *seconds != old.WatchSeconds {
		e.Set, e.To.WatchSeconds = e.Set|network.DeviceWatch, *seconds
	}
}

// setOwner gives the device to the owner of its row. Inventories often have first names in that column. Those never replace an e-mail
// address or an account, because the block of that person would then miss the device.
func (p *tableImport) setOwner(e *edit, old *network.Device) {
	switch owner, differs := cellValue(e.row.Owner, old.Owner); {
	case !differs || admin.IsSameOwner(old.Owner, owner): // the owner stays
	case isPlainName(owner) && old.Owner != "" && !isPlainName(old.Owner):
		p.keptOwners = append(p.keptOwners, e.row)
	default:
		p.owners[e.row.Address] = owner
		e.Set |= network.DeviceKeepAccess // makes the row count as a change
	}
}

// isPlainName reports whether an owner is neither an e-mail address nor the ID of an account.
func isPlainName(owner string) bool { return owner != "" && !strings.ContainsAny(owner, "@:") }

// cellValue returns the text that a cell sets, and whether that differs from the present one.
func cellValue(cell, present string) (text string, differs bool) {
	switch {
	case cell == "", cell == present:
		return present, false
	case strings.EqualFold(cell, none):
		return "", present != ""
	}
	return cell, true
}

// pin gives the device the identity of its row, if that has one.
func (e *edit) pin(old *network.Device) error {
	switch id := e.row.Identity; {
	case id == nil:
	case !old.HasKey:
		e.Set, e.To.Key, e.To.HasKey = e.Set|network.DeviceKey, id.Key, true
	case old.Key != id.Key:
		return fmt.Errorf("device %s has another identity here: if the table is right, forget that device first", id.Address)
	}
	return nil
}

// noDevice stands for a device that the network does not have. It is never changed.
var noDevice network.Device

// setAccess authorizes the device, or shuts it out. A table without the column authorizes all of its devices.
func (p *tableImport) setAccess(e *edit, old *network.Device) error {
	choice := e.row.Authorized
	if !p.table.HasAuthorized {
		choice = devicetable.Yes
	}
	switch {
	case choice == devicetable.Empty, choice == devicetable.Yes && old.Authorized, choice == devicetable.No && old.ShutOut():
	case choice == devicetable.No && p.network.Public:
		return fmt.Errorf("device %s cannot be blocked: %w", e.row.Address, network.ErrPublic)
	case choice == devicetable.No:
		e.Set |= network.DeviceAuthorized | network.DeviceRefuse
		addRevocation(&e.DeviceChange, fromOperator)
		if old.Authorized {
			p.dismissed = append(p.dismissed, e.row)
		}
	case !old.ShutOut():
		e.Set, e.To.Authorized = e.Set|network.DeviceAuthorized|network.DeviceKeepOut, true
	case p.readmit:
		e.Set, e.To.Authorized = e.Set|network.DeviceAuthorized, true
	case p.table.HasAuthorized:
		return fmt.Errorf("device %s was blocked: write no in its row, or authorize it again with --readmit", e.row.Address)
	default:
		p.keptOut = append(p.keptOut, e.row)
	}
	return nil
}

// setAddresses gives the device the IP addresses of its row. It keeps those that the network would assign again, so that a second import
// finds nothing to do.
func (p *tableImport) setAddresses(e *edit, old *network.Device) (err error) {
	n, a := p.network, e.row.Address
	var ips []netip.Addr
	for _, ip := range e.row.IPs {
		if n.RFC4193 && ip == n.ID.RFC4193(a).Addr() || n.SixPlane && ip == n.ID.SixPlane(a).Addr() {
			continue // computed, and not stored
		}
		if first := p.wanted[ip]; first != nil {
			err = errors.Join(err, fmt.Errorf("IP address %s is in row %d too", ip, first.Number))
			continue
		}
		p.wanted[ip], ips = e.row, append(ips, ip)
	}
	if len(ips) == 0 {
		return err
	}
	listed := ips
	for _, ip := range old.Addresses {
		if !slices.Contains(listed, ip) && !p.replaces(listed, ip) {
			ips = append(ips, ip)
		}
	}
	if len(ips) != len(old.Addresses) || slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !slices.Contains(old.Addresses, ip) }) {
		e.Set, e.To.Addresses = e.Set|network.DeviceAddresses, ips
	}
	return err
}

// replaces reports whether the addresses of a row take the place of an old one. They do within their family, but an address that no
// route covers does not replace one that works.
func (p *tableImport) replaces(listed []netip.Addr, old netip.Addr) bool {
	return slices.ContainsFunc(listed, func(ip netip.Addr) bool { return ip.Is4() == old.Is4() && (p.routed(ip) || !p.routed(old)) })
}

func (p *tableImport) routed(ip netip.Addr) bool {
	_, ok := p.network.Subnet(ip)
	return ok
}

// none is the cell that removes all tags, all capabilities, the owner or the note.
const none = "none"

func (p *tableImport) setTags(e *edit, old *network.Device) error {
	text := e.row.Tags
	if text == "" || text == p.tagsText(old) { // a front end may have set a tag that the rules do not name
		return nil
	}
	if strings.EqualFold(text, none) {
		text = ""
	}
	tags, err := admin.ReadAll(admin.SplitTags(text), p.rules.ParseTag)
	if err != nil {
		return err
	}
	slices.SortFunc(tags, func(a, b admin.DeviceTag) int { return cmp.Compare(a.ID, b.ID) })
	for i, t := range tags {
		if i > 0 && t.ID == tags[i-1].ID {
			return fmt.Errorf("%s and %s: a tag has one value; commas join flags", p.rules.TagText(tags[i-1]), p.rules.TagText(t))
		}
		e.To.Tags = append(e.To.Tags, vl2.Tag(t))
	}
	if !slices.Equal(e.To.Tags, old.Tags) {
		e.Set |= network.DeviceTags
	}
	return nil
}

func (p *tableImport) setCapabilities(e *edit, old *network.Device) error {
	text := e.row.Capabilities
	if text == "" || text == p.capabilitiesText(old) {
		return nil
	}
	ids, err := admin.ReadAll(admin.SplitWords(text), p.rules.ParseCapability)
	if strings.EqualFold(text, none) && err != nil { // unless a capability has this name
		ids, err = nil, nil
	}
	slices.Sort(ids)
	if e.To.Capabilities = slices.Compact(ids); !slices.Equal(e.To.Capabilities, old.Capabilities) {
		e.Set |= network.DeviceCapabilities
	}
	return err
}

func (p *tableImport) tagsText(d *network.Device) string {
	return devicetable.TagsText(p.rules, each(d.Tags, func(t vl2.Tag) admin.DeviceTag { return admin.DeviceTag(t) }))
}

func (p *tableImport) capabilitiesText(d *network.Device) string {
	return devicetable.CapabilitiesText(p.rules, d.Capabilities)
}

// checkHolders finds the rows whose IP address belongs to a service, or to a device that keeps it.
func (p *tableImport) checkHolders() {
	givenUp := map[netip.Addr]bool{}
	for i := range p.edits {
		if e := &p.edits[i]; e.old != nil && e.Set&network.DeviceAddresses != 0 {
			for _, ip := range e.old.Addresses {
				givenUp[ip] = !slices.Contains(e.To.Addresses, ip)
			}
		}
	}
	for i := range p.edits {
		e := &p.edits[i]
		for _, ip := range e.To.Addresses {
			if holder, held := p.nets.Holder(p.network.ID, ip); held && holder != e.row.Address && !givenUp[ip] {
				p.mistakes.Add(e.row.Number, fmt.Errorf("IP address %s belongs to %s", ip, p.holderName(holder, ip)))
			}
		}
	}
}

func (p *tableImport) holderName(holder vl1.Address, ip netip.Addr) string {
	if hop, ok := p.network.HopAt(ip); ok {
		return hop.Purpose()
	}
	if s, ok := p.network.Service(ip); ok {
		return "service " + s.Name
	}
	if d, ok := p.nets.Device(p.network.ID, holder); ok && d.Name != "" {
		return fmt.Sprintf("device %s (%s)", holder, d.Name)
	}
	return "device " + holder.String()
}

// changes returns the edits in an order that the log accepts: devices give up the addresses that others take, then they take those of
// their rows, and only then the network assigns addresses from its pools.
func (p *tableImport) changes() network.DeviceChanges {
	// The state has trees that are sorted by address, so this order is the fastest. The order of the rows then has no effect, either.
	edits := make([]*edit, len(p.edits))
	for i := range edits {
		edits[i] = &p.edits[i]
	}
	slices.SortFunc(edits, func(a, b *edit) int { return cmp.Compare(a.To.Address, b.To.Address) })
	all := make(network.DeviceChanges, 0, len(edits))
	for _, e := range edits {
		if p.handsOver(e) {
			all = append(all, e.holding(nil))
		}
	}
	for _, e := range edits {
		switch {
		case e.Set&network.DeviceAddresses == 0:
		case p.isLate(e):
			all = append(all, e.holding(e.To.Addresses))
		default:
			all = append(all, e.final(p.handsOver(e)))
		}
	}
	for _, e := range edits {
		if e.Set&network.DeviceAddresses == 0 {
			all = append(all, e.DeviceChange)
		} else if p.isLate(e) {
			all = append(all, e.final(true))
		}
	}
	return all
}

// handsOver reports whether another row takes an address of the device.
func (p *tableImport) handsOver(e *edit) bool {
	takenByOther := func(ip netip.Addr) bool { return p.wanted[ip] != nil && p.wanted[ip] != e.row }
	return e.old != nil && slices.ContainsFunc(e.old.Addresses, takenByOther)
}

// isLate reports whether the device may get an address from a pool beside those of its row.
func (p *tableImport) isLate(e *edit) bool {
	lacks := func(v4 bool) bool {
		return !slices.ContainsFunc(e.To.Addresses, func(ip netip.Addr) bool { return ip.Is4() == v4 && p.routed(ip) })
	}
	return !e.To.NoAutoAssign && (p.network.AssignV4 && lacks(true) || p.network.AssignV6 && lacks(false))
}

// holding returns a step that leaves the device with exactly these addresses.
func (e *edit) holding(ips []netip.Addr) network.DeviceChange {
	return network.DeviceChange{
		Set: network.DeviceAddresses | network.DeviceNoAutoAssign | e.Set&network.DeviceKeepAccess,
		To:  network.Device{Network: e.To.Network, Address: e.To.Address, Addresses: ips, NoAutoAssign: true},
	}
}

// final returns the change itself. After [edit.holding], it also allows addresses from the pools again.
func (e *edit) final(afterHolding bool) network.DeviceChange {
	c := e.DeviceChange
	if afterHolding {
		c.Set |= network.DeviceNoAutoAssign
	}
	return c
}

// Package netfile reads and writes a virtual network as one TOML file, and compares two states of a network in the words of that file.
//
//	keys.go     the keys of a network, a service and a device: one row each
//	values.go   the kinds of values that keys have
//	write.go    writes a file
//	decode.go   decodes a large file in pieces
//	parse.go    reads a file, and finds the line of a mistake
//	merge.go    what a network becomes when a file is applied to it
//	compare.go  lists the differences
//	rules.go    turns compiled rules back into text
//
// Nothing here changes the cluster. Package controller does that.
package netfile

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/packetpath/internal/reach"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
	"github.com/rootd/rootd/transport/vl2/policy"
)

// key is one key of a table in the file. T is what the table describes.
type key[T any] struct {
	name string
	get  func(*T) any // a bool, an int64, a string or a []string
	// set reads a value as the TOML decoder returns it, or as get does. It never changes the elements of a list in place.
	set func(*T, any) error
	// written reports whether a file has the key even with its default value; nil: never.
	written func(*T) bool
	// replaced reports whether another key takes its place; nil: never.
	replaced func(*T) bool
	// neverPruned is true for a value that the cluster has chosen or learned, or that must not be lost by leaving it out.
	neverPruned bool
}

func (k key[T]) always() key[T]                       { return k.when(func(*T) bool { return true }) }
func (k key[T]) when(written func(*T) bool) key[T]    { k.written = written; return k }
func (k key[T]) unless(replaced func(*T) bool) key[T] { k.replaced = replaced; return k }
func (k key[T]) kept() key[T]                         { k.neverPruned = true; return k }

// Keys that the code refers to.
const (
	keyID           = "id"
	keyName         = "name"
	keyAssign       = "assign"
	keyRules        = "rules"
	keyPolicy       = "policy"
	keyRecords      = "records"
	keyPrepared     = "prepared"
	keyServices     = "services"
	keyDevices      = "devices"
	KeyPools        = "pools"
	KeyDNSDomain    = "dns_domain"
	KeyDNSServers   = "dns_servers"
	KeyTests        = "tests"
	KeyAddresses    = "addresses"
	KeyTags         = "tags"
	KeyCapabilities = "capabilities"
	KeyAuthorized   = "authorized"
)

// Short names for the tables.
type (
	inNetwork = *admin.Network
	inService = *admin.NetworkService
	inDevice  = *device
)

// device is a device with the network whose rules name its tags and capabilities.
type device struct {
	admin.Device
	in *admin.Network
}

// networkKeys are in the order of the file. The rules stand before the keys that use their names.
var networkKeys = []key[admin.Network]{
	text(keyName, func(n inNetwork) *string { return &n.Name }).always().kept(),
	flag("public", func(n inNetwork) *bool { return &n.Public }).always(),
	words("routes", admin.SplitRoutes, inNetwork.RouteTexts, setRoutes).always(),
	list(KeyPools, func(n inNetwork) *[]admin.AddressPool { return &n.Pools }, admin.SplitList, admin.ParsePool).always(),
	words(keyAssign, admin.SplitWords, assignWords, setAssign).always(),
	flag("broadcast", func(n inNetwork) *bool { return &n.Broadcast }).always(),
	number("mtu", func(n inNetwork) *uint16 { return &n.MTU }, vl2.MinMTU, vl2.MaxMTU).always(),
	number("multicast_limit", func(n inNetwork) *uint32 { return &n.MulticastLimit }, 0, network.NoMulticast-1).always(),
	parsed("certificate_window", windowText, setWindow),
	list("relays", func(n inNetwork) *[]vl1.Address { return &n.Relays }, admin.SplitWords, parseAddress),
	text(KeyDNSDomain, func(n inNetwork) *string { return &n.DNS.Domain }).when(usesDNS),
	list(KeyDNSServers, func(n inNetwork) *[]netip.Addr { return &n.DNS.Servers }, admin.SplitWords, admin.ParseIP).when(usesDNS),
	list("resolvers", func(n inNetwork) *[]netip.AddrPort { return &n.Resolvers }, admin.SplitWords, admin.ParseResolver),
	list("suffix_resolvers", func(n inNetwork) *[]admin.SuffixResolver { return &n.SuffixResolvers }, admin.SplitWords,
		admin.ParseSuffixResolver),
	flag("system_resolvers", func(n inNetwork) *bool { return &n.SystemResolvers }),
	flag("shared_domain", func(n inNetwork) *bool { return &n.SharedDomain }),
	words(keyRecords, splitLines, func(n inNetwork) []string { return n.Records }, setRecords),
	parsed("trace_target", traceTargetText, setTraceTarget),
	number("trace_level", func(n inNetwork) *uint32 { return &n.TraceLevel }, 0, 1<<32-1),
	object("extra", func(n inNetwork) *json.RawMessage { return &n.Extra }),
	parsed(keyRules, func(n inNetwork) string { return n.RulesSource }, setRules).always().unless(hasPolicy),
	parsed(keyPolicy, func(n inNetwork) string { return n.Policy }, setPolicy),
	words("service_tags", admin.SplitTags,
		func(n inNetwork) []string { return tagWords(n, n.ServiceTags) },
		func(n inNetwork, all []string) (err error) { n.ServiceTags, err = readTags(n, all); return err }),
	words("watches", splitLines, inNetwork.WatchTexts, setWatches),
	words(KeyTests, splitLines, func(n inNetwork) []string { return n.Tests }, setTests),
}

var serviceKeys = []key[admin.NetworkService]{
	list(KeyAddresses, func(s inService) *[]netip.Addr { return &s.Addresses }, admin.SplitWords, admin.ParseIP).kept(),
	flag("dns", func(s inService) *bool { return &s.DNS }),
	words("forwards", admin.SplitWords, inService.ForwardText, setForwards),
	flag("proxy_protocol", func(s inService) *bool { return &s.Proxy }),
}

var deviceKeys = []key[device]{
	text(keyName, func(d inDevice) *string { return &d.Name }),
	parsed("owner", func(d inDevice) string { return d.Owner }, setOwner).kept(), // a sign-in sets it, too
	text("note", func(d inDevice) *string { return &d.Note }),
	flag(KeyAuthorized, func(d inDevice) *bool { return &d.Authorized }).always().kept(),
	flag(keyPrepared, func(d inDevice) *bool { return &d.Prepared }).kept(),
	list(KeyAddresses, func(d inDevice) *[]netip.Addr { return &d.Addresses }, admin.SplitWords, admin.ParseIP).always().kept(),
	list("shared_addresses", func(d inDevice) *[]netip.Addr { return &d.SharedAddresses }, admin.SplitWords, admin.ParseIP),
	flag("no_auto_assign", func(d inDevice) *bool { return &d.NoAutoAssign }),
	flag("bridge", func(d inDevice) *bool { return &d.Bridge }),
	words(KeyTags, admin.SplitTags,
		func(d inDevice) []string { return tagWords(d.in, d.Tags) },
		func(d inDevice, all []string) (err error) { d.Tags, err = readTags(d.in, all); return err }),
	words(KeyCapabilities, admin.SplitWords, capabilityWords, setCapabilities),
	parsed("watch", func(d inDevice) string { return admin.SecondsText(d.WatchSeconds) }, setWatch),
	object("extra", func(d inDevice) *json.RawMessage { return &d.Extra }),
	parsed("identity", func(d inDevice) string { return d.Identity }, setIdentity).kept(),
}

// defaults returns a network without any settings.
func defaults() *admin.Network {
	return AsWritten(&admin.Network{
		Broadcast: true, MTU: vl2.DefaultMTU, MulticastLimit: network.DefaultMulticastLimit, Rules: vl2.DefaultRules(),
		CertificateWindowSeconds: uint32(network.DefaultWindow / time.Second),
	})
}

// usesDNS is false for a network without any DNS settings. Its file leaves them out, so they follow a DNS service that is added there.
func usesDNS(n *admin.Network) bool {
	return n.DNS.Domain != "" || len(n.DNS.Servers) > 0 || hasDNSService(n)
}

func hasDNSService(n *admin.Network) bool {
	return slices.ContainsFunc(n.Services, func(s admin.NetworkService) bool { return s.DNS })
}

func setRoutes(n *admin.Network, all []string) (err error) {
	for _, text := range all {
		if _, _, err := admin.ParseRoutes(text); err != nil {
			return &itemError{text, err}
		}
	}
	n.Routes, n.GatewayRoutes, err = admin.ParseRoutes(all...)
	return err
}

// assignNames are the words of rootctl network set --assign, in the order of assignFlags.
var assignNames = []string{"ipv4", "ipv6", "rfc4193", "6plane"}

func assignFlags(a *admin.Assign) []*bool { return []*bool{&a.IPv4, &a.IPv6, &a.RFC4193, &a.SixPlane} }

func assignWords(n *admin.Network) (all []string) {
	for i, on := range assignFlags(&n.Assign) {
		if *on {
			all = append(all, assignNames[i])
		}
	}
	return all
}

func setAssign(n *admin.Network, all []string) error {
	n.Assign = admin.Assign{}
	for _, word := range all {
		if i := slices.Index(assignNames, strings.ToLower(word)); i >= 0 {
			*assignFlags(&n.Assign)[i] = true
		} else if !strings.EqualFold(word, "none") {
			return &itemError{word, fmt.Errorf("%q is not one of %s", word, strings.Join(assignNames, ", "))}
		}
	}
	return nil
}

func windowText(n *admin.Network) string {
	if n.CertificateWindowSeconds%60 == 0 {
		return fmt.Sprintf("%dm", n.CertificateWindowSeconds/60)
	}
	return fmt.Sprintf("%ds", n.CertificateWindowSeconds)
}

func setWindow(n *admin.Network, text string) error {
	d, err := human.ParseShortDuration(text)
	if err != nil || d < network.MinWindow || d > network.MaxWindow || d%time.Second != 0 {
		return fmt.Errorf(`%q is not a time from "%.0fm" to "%.0fm"`, text, network.MinWindow.Minutes(), network.MaxWindow.Minutes())
	}
	n.CertificateWindowSeconds = uint32(d / time.Second)
	return nil
}

func parseAddress(text string) (vl1.Address, error) {
	a, err := vl1.ParseAddress(strings.ToLower(strings.TrimSpace(text)))
	if err != nil {
		return 0, fmt.Errorf("%q is not the address of a device: ten hexadecimal digits, as zerotier-cli info shows them", text)
	}
	return a, nil
}

func traceTargetText(n *admin.Network) string {
	if n.TraceTarget == 0 {
		return ""
	}
	return n.TraceTarget.String()
}

func setTraceTarget(n *admin.Network, text string) (err error) {
	if n.TraceTarget = 0; text != "" {
		n.TraceTarget, err = parseAddress(text)
	}
	return err
}

func setRecords(n *admin.Network, lines []string) error {
	n.Records = lines
	return nil
}

func setRules(n *admin.Network, text string) error {
	if text = endLine(text); text == n.RulesSource {
		return nil
	}
	c, err := admin.ParseRules([]byte(text))
	if err != nil && policy.Resembles(text) {
		return errors.New("these are the sentences of a policy: call the key policy")
	}
	if err != nil {
		return err
	}
	n.Rules, n.Tags, n.Capabilities, n.RulesSource = c.Rules, c.Tags, c.Capabilities, c.RulesSource
	n.Policy = ""
	*n = *AsWritten(n)
	return nil
}

func hasPolicy(n *admin.Network) bool { return n.Policy != "" }

func setPolicy(n *admin.Network, text string) error {
	if text == n.Policy {
		return nil
	}
	return n.SetPolicy(text)
}

func setTests(n *admin.Network, lines []string) error {
	for _, line := range lines {
		if err := reach.Check(n, line); err != nil {
			return &itemError{line, err}
		}
	}
	n.Tests = lines
	return nil
}

func setWatches(n *admin.Network, all []string) (err error) {
	n.Watches, err = readItems(all, n.ParseWatch)
	return err
}

func setWatch(d *device, text string) (err error) {
	d.WatchSeconds, err = admin.ParseShortSeconds(text)
	return err
}

// setOwner keeps the stored name if the text is another spelling of it.
func setOwner(d *device, text string) error {
	text = strings.TrimSpace(text)
	if !admin.IsSameOwner(d.Owner, text) {
		d.Owner = text
	}
	return admin.CheckValue(&admin.DeviceChange{Address: d.Address, Owner: text}, nil)
}

func setForwards(s *admin.NetworkService, all []string) error {
	if slices.Equal(all, s.ForwardText()) {
		return nil // the text does not show the order of TCP and UDP
	}
	forwards, err := readItems(all, admin.ParseForward)
	s.Forwards = slices.Concat(forwards...)
	return err
}

// tagWords uses numbers where names would be read as another tag. Rules that were JSON may have any names.
func tagWords(n *admin.Network, tags []admin.DeviceTag) (all []string) {
	for _, t := range tags {
		word := n.TagText(t)
		if back, err := readTag(n, word); err != nil || back != t || !isOneWord(word) {
			word = fmt.Sprintf("%d=%d", t.ID, t.Value)
		} else if hasPolicy(n) { // the same policy may give its flags other bits in a new network
			word = n.TagNames(t)
		}
		all = append(all, word)
	}
	return all
}

func isOneWord(text string) bool { return slices.Equal(admin.SplitWords(text), []string{text}) }

// readTag also takes the numbers of a tag that the rules do not define, because devices keep those.
func readTag(n *admin.Network, word string) (admin.DeviceTag, error) {
	name, text, _ := strings.Cut(word, "=")
	id, idErr := strconv.ParseUint(name, 10, 32)
	value, valueErr := strconv.ParseUint(text, 10, 32)
	if idErr == nil && valueErr == nil {
		return admin.DeviceTag{ID: uint32(id), Value: uint32(value)}, nil
	}
	return n.ParseTag(word)
}

func readTags(n *admin.Network, all []string) ([]admin.DeviceTag, error) {
	tags, err := readItems(all, func(word string) (admin.DeviceTag, error) { return readTag(n, word) })
	if err != nil {
		return nil, err
	}
	for i, t := range tags {
		if j := slices.IndexFunc(tags[:i], func(o admin.DeviceTag) bool { return o.ID == t.ID }); j >= 0 {
			return nil, &itemError{all[i], fmt.Errorf("%s and %s are one tag, which has one value; commas join flags", all[j], all[i])}
		}
	}
	slices.SortFunc(tags, func(a, b admin.DeviceTag) int { return cmp.Compare(a.ID, b.ID) })
	return tags, nil
}

func capabilityWords(d *device) (all []string) {
	for _, id := range d.Capabilities {
		word := fmt.Sprint(id)
		if i := slices.IndexFunc(d.in.Capabilities, func(c admin.NetworkCapability) bool { return c.ID == id }); i >= 0 {
			name := d.in.Capabilities[i].Name
			if back, err := readCapability(d.in, name); err == nil && back == id && isOneWord(name) {
				word = name
			}
		}
		all = append(all, word)
	}
	return all
}

func readCapability(n *admin.Network, word string) (uint32, error) {
	if id, err := strconv.ParseUint(word, 10, 32); err == nil {
		return uint32(id), nil
	}
	return n.ParseCapability(word)
}

func setCapabilities(d *device, all []string) error {
	ids, err := readItems(all, func(word string) (uint32, error) { return readCapability(d.in, word) })
	slices.Sort(ids)
	d.Capabilities = slices.Compact(ids)
	return err
}

// setIdentity never quotes the text, which may be a secret identity.
func setIdentity(d *device, text string) error {
	if text = strings.TrimSpace(text); text == "" {
		d.Identity = ""
		return nil
	}
	identity, err := vl1.ParseIdentity(text)
	switch {
	case strings.Count(text, ":") > 2:
		return errors.New("it has the secret key: write the text of identity.public")
	case err != nil:
		return errors.New("it is not the text of an identity.public: leave it out, and the device sends it")
	case identity.Address != d.Address:
		return fmt.Errorf("it belongs to device %s: leave it out, and the device sends its own", identity.Address)
	}
	d.Identity = identity.String()
	return nil
}

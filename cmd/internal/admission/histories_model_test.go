package admission

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm/guard"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// The model knows who reaches whom, through which gateway, where a DNS record leads, and what was ended. It reads the policy by itself,
// and so shares no code with the rules that it checks.

// fact is one right: a device reaches another on a port, or a range through another.
type fact struct {
	from, to vl1.Address
	port     string
	isRoute  bool
}

// observation is the network after a step.
type observation struct {
	set     *network.Set
	n       *network.Entry
	devices map[vl1.Address]*network.Device
	roles   map[vl1.Address]string
	facts   map[fact]bool
	target  string      // of the DNS record
	www     vl1.Address // the device that has this name; 0: none
	secret  string      // of the webhook; "": there is none

	tagged  map[string]string  // the role of each person who was added
	holders map[string]*holder // by their way in
}

func (o *observation) isIn(a vl1.Address) bool { return o.devices[a] != nil && o.devices[a].Authorized }

// lagsBehindOwner reports whether a restore has changed the role of the owner of a device that was added later, and so is blocked. The
// device follows when it is let in.
func (o *observation) lagsBehindOwner(a vl1.Address) bool {
	d := o.devices[a]
	return d != nil && d.Barred() && strings.TrimPrefix(o.n.TagsText(d.OwnerTags), "role=") != o.tagged[d.Owner]
}

func (o *observation) String() string {
	text := fmt.Sprintf("%q %v %q", o.n.Policy, o.n.GatewayRoutes, o.n.Records)
	for _, a := range slices.Sorted(maps.Keys(o.devices)) {
		d := o.devices[a]
		text += fmt.Sprintf("\n  %s in=%v barred=%v role=%s owner=%s %v %v", d.Label(), d.Authorized, d.Barred(), o.roles[a], d.Owner,
			d.Addresses, d.Grants)
	}
	return text
}

func (h *history) observe() *observation {
	o := &observation{
		set: h.state().Networks, devices: map[vl1.Address]*network.Device{}, roles: map[vl1.Address]string{}, facts: map[fact]bool{},
	}
	o.n, _ = o.set.Network(h.id)
	var in []*network.Device
	for d := range o.set.Devices(h.id) {
		o.devices[d.Address], o.roles[d.Address] = d, strings.TrimPrefix(o.n.TagsText(d.Tags), "role=")
		if d.Authorized {
			in = append(in, d)
		}
	}
	h.observeWays(o)
	for line := range strings.Lines(o.n.Policy) {
		o.addSentence(strings.Fields(line), in)
	}
	for line := range strings.Lines(o.n.RulesSource) {
		_, comment, _ := strings.Cut(line, "#")
		o.addSentence(strings.Fields(comment), in)
	}
	if hook := records.Webhooks.Get(h.records.Now(), hookName); hook != nil {
		o.secret = string(hook.Target)
	}
	o.target = strings.TrimPrefix(o.n.Records[0], "www CNAME ")
	for _, d := range in { // of two with one name, DNS takes the older
		if (d.Name == o.target || isAddress(o.target, d)) && (o.www == 0 || d.Created < o.devices[o.www].Created) {
			o.www = d.Address
		}
	}
	holder, isHeld := o.set.Holder(h.id, routerIP)
	for _, d := range in {
		if isHeld && holder != d.Address {
			o.facts[fact{d.Address, holder, lan.String(), true}] = true
		}
		for _, r := range o.n.GatewayRoutes {
			if slices.ContainsFunc(r.For, func(word string) bool { return o.means(word, d) }) && r.Through[0] != d.Address {
				o.facts[fact{d.Address, r.Through[0], r.Target.String(), true}] = true
			}
		}
	}
	return o
}

// addSentence reads "WHO [except WHO] reaches WHOM on PORT".
func (o *observation) addSentence(words []string, in []*network.Device) {
	verb := slices.Index(words, "reaches")
	if verb < 0 {
		return
	}
	for _, who := range o.holders {
		if who.isMeantBy(words[0]) && (verb == 1 || !who.isMeantBy(words[2])) {
			for _, to := range in {
				if o.means(words[verb+1], to) {
					who.facts[fact{to: to.Address, port: words[len(words)-1]}] = true
				}
			}
		}
	}
	for _, from := range in {
		if !o.means(words[0], from) || (verb > 1 && o.means(words[2], from)) {
			continue
		}
		for _, to := range in {
			if to != from && o.means(words[verb+1], to) {
				o.facts[fact{from: from.Address, to: to.Address, port: words[len(words)-1]}] = true
			}
		}
	}
}

func (o *observation) means(word string, d *network.Device) bool {
	return slices.Contains([]string{"everybody", d.Name, d.Owner, o.roles[d.Address]}, word) || isAddress(word, d)
}

func isAddress(word string, d *network.Device) bool {
	return len(word) == 2*vl1.AddressLen && word == d.Address.String()
}

func (o *observation) refersTo(name string) bool {
	inRoute := func(r network.GatewayRoute) bool { return slices.Contains(r.For, name) }
	return slices.Contains(strings.Fields(o.n.Policy), name) || slices.ContainsFunc(o.n.GatewayRoutes, inRoute)
}

// endings are what operators have ended or decided.
type endings struct {
	blocked map[vl1.Address]bool
	people  map[string]bool
	byHand  map[vl1.Address]string // the role that an operator has set
	revoked map[vl1.Address]bool   // an operator has taken the role admin, which a grant had given

	strangers map[vl1.Address]bool     // have come by the public network, and no operator has touched them
	usedBy    map[string][]vl1.Address // by the ID of an invitation
}

func newEndings() endings {
	return endings{
		blocked: map[vl1.Address]bool{}, people: map[string]bool{}, byHand: map[vl1.Address]string{}, revoked: map[vl1.Address]bool{},
		strangers: map[vl1.Address]bool{}, usedBy: map[string][]vl1.Address{},
	}
}

// step is what was asked for, and the answer.
type step struct {
	way  guard.Way
	what string
	err  error

	device  vl1.Address // that the request names; 0: none
	readmit bool        // the request asks for blocked devices
	limited bool        // its author has only the role networks
	renames bool        // it asks for nothing but another name
	routes  bool        // it sets the address of the router
	isStale bool        // it was made for an earlier revision of the network

	movesFlag      bool         // it asks for nothing but a block, or its end
	changesNothing bool         // it undoes what it does
	person         string       // whom it blocks or unblocks
	by             string       // the way in by which its device comes
	closes         string       // the invitation that it revokes, without the devices
	archive        *network.Set // that it restores

	reaches  string        // what the answer says of a new invitation
	admitted []vl1.Address // the devices that the answer shows as let in
	told     []string      // its warnings
	noAnswer bool          // the way has no place for warnings
}

// judge returns the first rule that a step has broken.
func (h *history) judge(s *step, before, now *observation) error {
	if s.err != nil && before.set != now.set {
		return errors.New("a refused step has changed the network")
	}
	if i := slices.IndexFunc(h.ways, func(way guard.Way) bool { return way != s.way }); i >= 0 {
		return fmt.Errorf("a change has come by the way %q", h.ways[i])
	}
	if s.isStale && s.err == nil {
		return errors.New("a stale page was saved")
	}
	for n := range now.set.Networks() {
		old, existed := before.set.Network(n.ID)
		isNewName := !existed || old.Name != n.Name
		if isNewName && s.way != guard.FrontEnd && sharesName(now, n) {
			return errors.New("two networks are called " + n.Name)
		}
		if strings.Contains(n.Policy, idleSentence) {
			return errors.New("a policy with an exception that does nothing was saved")
		}
	}
	for _, a := range slices.Sorted(maps.Keys(now.devices)) {
		err := cmp.Or(h.judgeAdmission(s, a, before, now), h.judgeRole(s, a, before, now), h.judgeReferences(s, a, before, now),
			h.judgeFlag(s, a, before, now), h.judgeOwner(s, a, before, now))
		if err != nil {
			return fmt.Errorf("device %s: %w", a, err)
		}
	}
	for _, a := range slices.Sorted(maps.Keys(before.devices)) {
		if err := h.followEndings(s, a, before, now); err != nil {
			return fmt.Errorf("device %s: %w", a, err)
		}
	}
	return cmp.Or(judgeRecord(s, before, now), judgeFacts(s, before, now), judgeReturns(s, before, now), h.judgeWays(s, before, now))
}

// judgeFlag checks that a block and its end leave the state of a device alone.
func (h *history) judgeFlag(s *step, a vl1.Address, before, now *observation) error {
	was, is := before.devices[a], now.devices[a]
	if h.level < network.BlockLevel || was == nil || (!s.movesFlag && s.person == "") || before.lagsBehindOwner(a) {
		return nil
	}
	state := func(d *network.Device) string { return fmt.Sprint(d.Name, d.Owner, d.Tags, d.Until) }
	// A device that has found the pool used up takes an address with any change, if it can get one now.
	hasOtherAddresses := len(was.Addresses) > 0 && !slices.Equal(was.Addresses, is.Addresses)
	switch {
	case state(was) != state(is):
		return fmt.Errorf("it had %s, and now has %s", state(was), state(is))
	case s.changesNothing && (was.Authorized != is.Authorized || hasOtherAddresses):
		return errors.New("it has not got back what it had")
	}
	return nil
}

// judgeOwner checks that a device has the role of its owner, unless it has one of its own.
func (h *history) judgeOwner(s *step, a vl1.Address, before, now *observation) error {
	is := now.devices[a]
	if h.level < network.BlockLevel || !is.Authorized {
		return nil
	}
	hasOwnRole := slices.ContainsFunc(is.Reasons(), func(g network.Grant) bool { return len(g.Tags) > 0 })
	if role := now.tagged[is.Owner]; !hasOwnRole && now.roles[a] != role {
		return fmt.Errorf("its owner has the role %q, and it has %q", role, now.roles[a])
	}
	if s.archive == nil || s.err != nil {
		return nil
	}
	if archived, known := s.archive.Device(h.id, a); known && archived.Edited && archived.Owner != is.Owner {
		return fmt.Errorf("it belonged to %q, and after the restore belongs to %q", archived.Owner, is.Owner)
	}
	if was := before.devices[a]; was != nil && was.Owner != is.Owner && !s.tells(a.String(), "former owner") {
		return errors.New("it has its former owner again, and nobody was told")
	}
	return nil
}

// judgeReturns checks that a restore names each secret and each gateway that it brings back.
func judgeReturns(s *step, before, now *observation) error {
	if s.way != guard.Restore {
		return nil
	}
	if now.secret != before.secret && now.secret != "" && !s.tells("former secret") {
		return errors.New("a replaced secret is back, and nobody was told")
	}
	for _, r := range now.n.GatewayRoutes {
		wasGateway := len(before.n.GatewayRoutes) > 0 && before.n.GatewayRoutes[0].Through[0] == r.Through[0]
		if !wasGateway && now.isIn(r.Through[0]) && !s.tells(r.Through[0].String(), "is a gateway") {
			return fmt.Errorf("%s is a gateway again, and nobody was told", r.Through[0])
		}
	}
	return nil
}

// judgeRecord checks that the DNS record stays with its device. A file and an archive have their own records and names.
func judgeRecord(s *step, before, now *observation) error {
	isFromEarlier := s.way == guard.Restore || s.way == guard.File
	switch {
	case before.www == now.www || isFromEarlier: // the record stays, or its author has written it
	case now.isIn(before.www) && !s.tells("now leads to", now.www.String()):
		return fmt.Errorf("the record has left %s for %s, and nobody was told", before.www, now.www)
	case now.www != 0 && (s.way == guard.Invitation || s.way == guard.SignIn) && before.set.DeviceOrEmpty(before.n.ID, now.www).Name == "":
		if !isAddress(now.target, now.devices[now.www]) {
			return fmt.Errorf("%s has given itself the name that the record has", now.www)
		}
	}
	return nil
}

func (s *step) isByName() bool { return s.way == guard.Command || s.way == guard.FrontEnd }

func (h *history) judgeAdmission(s *step, a vl1.Address, before, now *observation) error {
	if before.isIn(a) || !now.isIn(a) {
		return nil
	}
	d := now.devices[a]
	isNamed := s.isByName() && s.device == a
	isBackWithOwner := s.person != "" && s.person == d.Owner && h.level >= network.BlockLevel
	switch {
	case isBackWithOwner && !h.ended.blocked[a]:
		return nil
	case !slices.Contains(s.admitted, a) && !now.n.Public:
		return errors.New("it is let in, and the answer does not say so")
	case h.ended.people[d.Owner] && (!isNamed || s.limited):
		return errors.New("it is let in, although its owner is blocked")
	case h.ended.blocked[a] && !isNamed && !s.readmit:
		return errors.New("it is let in, although it is blocked")
	case h.ended.blocked[a] && !isNamed && !s.tells("blocked earlier", a.String()):
		return errors.New("its block is lifted without a word")
	case len(d.Addresses) > 0, s.way == guard.Restore, s.noAnswer: // the status lists these
	case !s.tells("no IPv4 address"):
		return errors.New("it is let in without an address, and without a word")
	}
	return nil
}

func sharesName(o *observation, n *network.Entry) bool {
	for other := range o.set.Networks() {
		if other.ID != n.ID && strings.EqualFold(other.Name, n.Name) {
			return true
		}
	}
	return false
}

func (h *history) judgeRole(s *step, a vl1.Address, before, now *observation) error {
	isRoleBack := h.ended.revoked[a] && before.roles[a] != "admin" && now.roles[a] == "admin"
	if isRoleBack && !s.isByName() && !s.readmit && s.way != guard.Restore && h.level >= network.EndedLevel {
		return errors.New("its revoked role is back")
	}
	if s.way != guard.Invitation && s.way != guard.SignIn && s.way != guard.Timer && s.way != guard.Revocation {
		isExtended := s.isByName() && s.device == a && strings.HasPrefix(s.what, "authorize")
		if isExtended && before.roles[a] == "guest" && now.roles[a] != "guest" && !before.lagsBehindOwner(a) {
			return errors.New("it is no guest any more, because it was authorized")
		}
		return nil
	}
	if role, isSet := h.ended.byHand[a]; isSet && now.roles[a] != role {
		return fmt.Errorf("an operator has made it %s, and now it is %q", role, now.roles[a])
	}
	return nil
}

func (h *history) judgeReferences(s *step, a vl1.Address, before, now *observation) error {
	was, is := cmp.Or(before.devices[a], new(network.Device)), now.devices[a]
	isFromEarlier := s.way == guard.Restore || s.way == guard.File
	// The log alone admits a device to a public network, and must assign its address as the members of that level do.
	sparesNoAddress := s.by == publicWay && h.level < network.EndedLevel
	hasGotRouter := slices.Contains(is.Addresses, routerIP) && !slices.Contains(was.Addresses, routerIP)
	if hasGotRouter && !s.routes && !isFromEarlier && !sparesNoAddress {
		return errors.New("it has got the address of the router by chance")
	}
	isUnattended := s.way == guard.Invitation || s.way == guard.SignIn
	if isUnattended && was.Name != "" && is.Name != was.Name && strings.Contains(now.n.Policy, "except "+was.Name+" ") {
		return fmt.Errorf("it has left the exception for %s by a new name", was.Name)
	}
	returnsUnseen := !was.Authorized && is.Authorized && (isUnattended || s.noAnswer)
	if (is.Name == was.Name && !returnsUnseen) || !before.refersTo(is.Name) || s.way == guard.Restore {
		return nil
	}
	if isUnattended && is.Name != was.Name {
		return fmt.Errorf("it has given itself the name %s", is.Name)
	}
	isStillMeant := before.n.Policy == now.n.Policy && now.refersTo(is.Name)
	for other, d := range before.devices {
		if other != a && isStillMeant && d.Name == is.Name && now.isIn(other) && now.devices[other].Name == is.Name {
			return fmt.Errorf("it shares the name %s with %s", is.Name, other)
		}
	}
	return nil
}

// followEndings forgets the endings that a step has lifted on purpose.
func (h *history) followEndings(s *step, a vl1.Address, before, now *observation) error {
	was, is := before.devices[a], now.devices[a]
	isGivenAway := is != nil && is.Owner != was.Owner && was.Owner != ""
	if s.limited && h.ended.blocked[a] && h.ended.people[was.Owner] && (is == nil || isGivenAway) {
		return errors.New("the role networks has taken it from its blocked owner")
	}
	if h.ended.blocked[a] && is == nil && s.way != guard.FrontEnd {
		return errors.New("its block was forgotten")
	}
	if is == nil || (is != was && s.by != publicWay && is.Edited) {
		delete(h.ended.strangers, a)
	}
	isLifted := isGivenAway && (s.isByName() || s.readmit) && s.tells("no longer blocked", a.String())
	if is == nil || is.Authorized || isLifted {
		delete(h.ended.blocked, a)
	}
	mayWriteTags := s.way == guard.File || s.way == guard.Table || s.way == guard.Restore || s.way == guard.FrontEnd
	followsOwner := is != nil && now.tagged[is.Owner] == h.ended.byHand[a] // it gives up a value that its owner has, too
	isForgotten := is == nil || is.Created != was.Created                  // a block stays as a new device
	if isForgotten || (mayWriteTags && was != is) || followsOwner {
		delete(h.ended.byHand, a)
	}
	if isForgotten || now.roles[a] == "admin" {
		delete(h.ended.revoked, a)
	}
	return nil
}

// judgeFacts checks the gains and the losses of the devices that stay.
func judgeFacts(s *step, before, now *observation) error {
	stays := func(a vl1.Address) bool { return before.isIn(a) && now.isIn(a) }
	keepsFacts := s.renames && s.err == nil && stays(s.device) && !before.refersTo(now.devices[s.device].Name)
	for a, d := range before.devices { // a name that several devices have stays with the others, unless they are blocked
		keepsFacts = keepsFacts && (a == s.device || d.Name != before.devices[s.device].Name || d.Barred())
	}
	if keepsFacts && !maps.Equal(before.facts, now.facts) {
		return errors.New("a new name has changed who reaches whom")
	}
	for f := range now.facts {
		if before.facts[f] || !stays(f.to) {
			continue
		}
		if !stays(f.from) {
			isUnattended := s.way == guard.Invitation || s.way == guard.SignIn // the way in was judged
			if !f.isRoute && !isUnattended && !s.noAnswer && !s.tellsOfEntrant(f.from.String(), f, before, now) {
				return fmt.Errorf("%s is let in and reaches %s (%s), and nobody was told", f.from, f.to, f.port)
			}
			continue
		}
		isOwnTerms := (s.way == guard.Invitation || s.way == guard.SignIn) && slices.Contains([]vl1.Address{f.from, f.to}, s.device)
		if (!isOwnTerms || s.err != nil) && !s.noAnswer && !s.tellsOf(f, before) {
			return fmt.Errorf("%s now reaches %s (%s), and nobody was told", f.from, f.to, f.port)
		}
	}
	return nil
}

// tells reports whether one warning has all of some parts.
func (s *step) tells(parts ...string) bool {
	return slices.ContainsFunc(s.told, func(text string) bool {
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
	})
}

func (s *step) tellsOf(f fact, before *observation) bool {
	if f.isRoute {
		isNewRoute := len(before.n.GatewayRoutes) == 0 && s.tells("uses route "+f.port, " for ")
		return isNewRoute || s.tells("now reach "+f.port, f.from.String(), f.to.String())
	}
	names := func(list string, a vl1.Address) bool {
		words := strings.Fields(strings.ReplaceAll(list, ",", ""))
		return slices.Contains(words, "devices") || slices.Contains(words, cmp.Or(before.devices[a].Name, a.String()))
	}
	return slices.ContainsFunc(s.told, func(text string) bool {
		who, rest, isGain := strings.Cut(text, " can now reach ")
		whom, ports, _ := strings.Cut(rest, " on ")
		namesTarget := names(whom, f.to) || (strings.Contains(whom, "each other") && names(who, f.to))
		return isGain && names(who, f.from) && namesTarget && strings.Contains(ports, f.port)
	})
}

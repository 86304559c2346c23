package scenario

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/story"
	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/input"
)

// The statements of a set-up.
const (
	serversWith story.Form = "servers NAMES with OPTIONS"
	servers     story.Form = "servers NAMES"
	devicesWith story.Form = "device NAMES with OPTIONS"
	devices     story.Form = "device NAMES"
	crowdOf     story.Form = "crowd NUMBER"
	inNetworks  story.Form = "in-networks NUMBER"
	coresOf     story.Form = "cores NUMBER"
	waitFor     story.Form = "wait TIME"
	needs       story.Form = "needs REASONS"
)

// SetupStatements describes the statements of a set-up, in the order in which a line is matched.
func SetupStatements() []faults.Statement {
	return []faults.Statement{
		{Form: serversWith, About: "the only option is `old-linux`, before 6.15"},
		{Form: servers, About: "`a1` to `a3` are Alice, and `b1` to `b3` Bob; by default all six. " +
			"`f1` in place of Bob is a foreign root, and the upstream. `h1 f1` is a server at home with that upstream"},
		{Form: devicesWith, About: "devices of one private network, with the options below"},
		{Form: devices, About: "the same, near the first server and behind a strict NAT"},
		{Form: crowdOf, About: "so many further devices, which only do what idle clients do"},
		{Form: inNetworks, About: "the share of the crowd that is in networks"},
		{Form: coresOf, About: "of each server"},
		{Form: waitFor, About: "the longest wait for devices after a step, by default 30 s"},
		{Form: needs, About: "the story must fail if the servers send no resets for one of these reasons"},
	}
}

const mostDevices = 10_000

func (p *Plan) readSetup(lines []story.Line) error {
	forms := formsOf(SetupStatements())
	anyName := func(placeholder, word string) error {
		if placeholder == "NAMES" || placeholder == "OPTIONS" {
			return nil
		}
		return p.checkWord(placeholder, word)
	}
	for _, line := range lines {
		if line.After > 0 {
			return line.Errorf("the set-up has no pauses: put an empty line before the first fault")
		}
		i, args, err := story.Find(forms, line, anyName)
		if err != nil {
			return fmt.Errorf("%w. If this is a fault, put an empty line before it", err)
		}
		if err := p.setUp(forms[i], args); err != nil {
			return line.Errorf("%w", err)
		}
		if err := p.checkSizes(); err != nil {
			return line.Errorf("%s", strings.TrimPrefix(err.Error(), "-")) // the statements have the names of the flags
		}
	}
	p.addUsualServers()
	return p.checkDevices()
}

func (p *Plan) setUp(form story.Form, args story.Args) (err error) {
	var options []string
	if form == serversWith || form == devicesWith {
		options = args[1]
	}
	number, _ := ParseNumber(args.Word(0)) // checked where it is one
	switch form {
	case servers, serversWith:
		return p.addServers(args[0], options)
	case devices, devicesWith:
		return p.addDevices(args[0], options)
	case crowdOf:
		p.Crowd = int(max(-1, min(number, mostCrowd+1)))
	case inNetworks:
		p.InNetworks = number
	case coresOf:
		p.Cores = number
	case waitFor:
		p.Wait, err = story.ParseTime(args.Word(0))
	case needs:
		p.Needs = append(p.Needs, args[0]...)
	}
	return err
}

func (p *Plan) addUsualServers() {
	if len(p.Members) == 0 {
		p.Members = slices.DeleteFunc(faults.MemberPlans(), isOnTheIsland)
	}
}

func (p *Plan) addServers(names, options []string) error {
	if len(p.Members) > 0 {
		return errors.New("name the servers once, before the devices")
	}
	p.Members = slices.DeleteFunc(faults.MemberPlans(), func(m faults.MemberPlan) bool { return !slices.Contains(names, m.Name) })
	var found []string
	for _, m := range p.Members {
		found = append(found, m.Name)
	}
	if !validServers.MatchString(strings.Join(found, " ")) || len(found) != len(names) {
		return errors.New("name a1 or more of Alice and any number of Bob, each counted from 1, as in a1 a2 b1; or name a1 f1, or h1 f1")
	}
	for _, option := range options {
		if option != "old-linux" {
			return story.Unknown("option of servers", option, []string{"old-linux"})
		}
	}
	for i := range p.Members {
		p.Members[i].HasOldLinux = slices.Contains(options, "old-linux")
	}
	return nil
}

var (
	validServers = regexp.MustCompile(`^(a1( a2( a3)?)?( b1( b2( b3)?)?| f1)?|f1 h1)$`)
	validName    = regexp.MustCompile(`^[a-z][a-z0-9-]{0,30}$`)
)

func (p *Plan) addDevices(names, options []string) error {
	p.addUsualServers()
	if len(p.Devices)+len(names) > mostDevices {
		return fmt.Errorf("a story may have %s devices: make the others a crowd", human.Count(mostDevices))
	}
	ofEach, err := shareOut(options, len(names))
	if err != nil {
		return err
	}
	for i, name := range names {
		if !validName.MatchString(name) || faults.IsReserved(name) || p.device(name) != nil {
			return fmt.Errorf("%q cannot name a device: choose a new word of small letters, digits and hyphens", input.Clip(name))
		}
		d := faults.DevicePlan{Name: name, NAT: internet.Strict, Island: isOnTheIsland(p.Members[0])}
		for _, option := range ofEach[i] {
			if err := p.setOption(&d, option); err != nil {
				return err
			}
		}
		if d.IPv4 == nil && d.IPv6 == nil {
			d.IPv4 = near(p.Members[0].Place)
		}
		p.Devices = append(p.Devices, d)
	}
	return nil
}

// shareOut returns the options of each of some devices. One that stands once is for all. One that stands as often as there are devices,
// as pings=nas{1..3} does, is for one each.
func shareOut(options []string, devices int) (ofEach [][]string, err error) {
	byName := map[string][]string{}
	for _, option := range options {
		name, _, _ := strings.Cut(option, "=")
		byName[name] = append(byName[name], option)
	}
	ofEach = make([][]string, devices)
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		same := byName[name]
		if len(same) != 1 && len(same) != devices {
			return nil, fmt.Errorf("the option %s stands %d times: give it once, or once for each device", input.Clip(name), len(same))
		}
		for i := range ofEach {
			ofEach[i] = append(ofEach[i], same[i%len(same)])
		}
	}
	return ofEach, nil
}

// device returns nil if there is none with the name.
func (p *Plan) device(name string) *faults.DevicePlan {
	for i := range p.Devices {
		if p.Devices[i].Name == name {
			return &p.Devices[i]
		}
	}
	return nil
}

// checkDevices checks what depends on several devices.
func (p *Plan) checkDevices() error {
	gateways, hasProbe, inLAN := 0, p.Crowd > 0, map[string]int{}
	for i := range p.Devices {
		d := &p.Devices[i]
		hasProbe = hasProbe || d.Pings != "" || d.Names
		inLAN[d.LAN]++
		if d.Gateway {
			gateways++
		}
		switch {
		case d.Pings != "" && (d.Pings == d.Name || p.device(d.Pings) == nil):
			return fmt.Errorf("%s pings %q, which is no other device of the set-up", d.Name, input.Clip(d.Pings))
		case d.Phone && !slices.ContainsFunc(p.Members, isOnTheIsland):
			return fmt.Errorf("%s is a phone, and needs a foreign root: add f1 to the servers", d.Name)
		case d.User && d.Pings == "":
			return fmt.Errorf("%s pings seldom, but has no option pings", d.Name)
		case d.OnlyTCP && d.Relay == "":
			return fmt.Errorf("%s has only TCP, but no option relay", d.Name)
		case d.IPv4 == nil && (d.Relay != "" || d.LAN != ""):
			return fmt.Errorf("%s needs IPv4 for a relay or a LAN: add the option near", d.Name)
		case d.Relay != "" && d.LAN != "":
			return fmt.Errorf("%s cannot have both a relay and a shared LAN: drop one", d.Name)
		case d.LAN != "" && inLAN[d.LAN] > homes.MostInALAN:
			return fmt.Errorf("the LAN %s may have %d devices", d.LAN, homes.MostInALAN)
		}
	}
	switch {
	case gateways > 1:
		return errors.New("a story may have one gateway")
	case !hasProbe:
		return errors.New("nothing would be judged: give a device the option pings or names, or add a crowd")
	}
	return nil
}

// setup returns the statements that [Plan.readSetup] makes the plan of.
func (p *Plan) setup() (lines []story.Line) {
	var names []string
	for _, m := range p.Members {
		names = append(names, m.Name)
	}
	lines = append(lines, story.Say("servers", names))
	for i := range p.Devices {
		lines = append(lines, story.Say("device", p.Devices[i].Name, "with", optionsOf(&p.Devices[i])))
	}
	usual := Default()
	add := func(form story.Form, value, byDefault any) {
		if value != byDefault {
			lines = append(lines, story.Say(form.Verb(), value))
		}
	}
	add(crowdOf, p.Crowd, usual.Crowd)
	add(inNetworks, p.InNetworks, usual.InNetworks)
	add(coresOf, p.Cores, usual.Cores)
	add(waitFor, p.Wait, usual.Wait)
	return lines
}

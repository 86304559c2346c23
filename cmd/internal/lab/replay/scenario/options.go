package scenario

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/internet"
	"github.com/rootd/rootd/cmd/internal/lab/story"
	"github.com/rootd/rootd/transport/input"
)

// Option is an option of a device in a set-up.
type Option struct {
	Name  string
	Value string // what follows the equals sign; "": it has none
	About string

	get func(*faults.DevicePlan) (value string, isSet bool)
	set func(p *Plan, d *faults.DevicePlan, value string) error
}

var natNames = []string{
	internet.Ordinary: "ordinary", internet.Strict: "strict", internet.Counting: "counting", internet.Double: "double",
	internet.Forgetful: "forgetful",
}

// DeviceOptions returns all options of a device.
func DeviceOptions() []Option {
	type device = faults.DevicePlan
	return []Option{
		placeOption("near", "where it is for IPv4: at a server, or at `X,Y` on a map whose unit is 1 ms", func(d *device) **internet.Place { return &d.IPv4 }),
		placeOption("near6", "the same for IPv6. With only this, it has no IPv4", func(d *device) **internet.Place { return &d.IPv6 }),
		{
			Name: "nat", Value: "KIND", About: "`ordinary` keeps ports; `strict` and `double` take random ones, `counting` the next one; " +
				"`forgetful` is strict, and forgets after 30 s",
			get: func(d *device) (string, bool) { return natNames[d.NAT], true },
			set: func(_ *Plan, d *device, value string) error {
				d.NAT = internet.NAT(slices.Index(natNames, value))
				return oneOf("NAT", value, natNames)
			},
		},
		textOption("lan", "NAME", "it shares a router with the devices that have the same one", func(d *device) *string { return &d.LAN }, nil),
		textOption("pings", "DEVICE", "it pings that one four times a second", func(d *device) *string { return &d.Pings }, nil),
		flagOption("seldom", "it pings only once a second", func(d *device) *bool { return &d.User }),
		flagOption("names", "it queries the network's DNS twice a second", func(d *device) *bool { return &d.Names }),
		flagOption("multicasts", "it sends to all devices of the network every 30 s, and so meets them", func(d *device) *bool { return &d.Multicasts }),
		flagOption("gateway", "the network routes a LAN through it. Pings go to a host there", func(d *device) *bool { return &d.Gateway }),
		textOption("relay", "SERVER", "its TCP relay", func(d *device) *string { return &d.Relay },
			func(p *Plan, value string) error { return p.CheckWord("SERVER", value) }),
		flagOption("only-tcp", "it uses only that relay", func(d *device) *bool { return &d.OnlyTCP }),
		textOption("client", "VERSION", "by default 1.14; also 1.16, and older ones such as 1.8", func(d *device) *string { return &d.Client },
			func(_ *Plan, value string) error {
				_, err := client.FamilyByName(value)
				return err
			}),
		flagOption("phone", "it has the planet of `f1`, and takes a new identity only every 10 s", func(d *device) *bool { return &d.Phone }),
		flagOption("no-cache", "its client forgets all peers when it stops", func(d *device) *bool { return &d.NoCache }),
		flagOption("low-bandwidth", "its client has `lowBandwidthMode`", func(d *device) *bool { return &d.LowBandwidth }),
		{
			Name: "sockets", Value: "NUMBER", About: "of each address family; by default 3, as with port mapping",
			get: func(d *device) (string, bool) { return strconv.Itoa(d.Sockets), d.Sockets != 0 },
			set: func(_ *Plan, d *device, value string) error {
				numbers := []string{"1", "2", "3"}
				d.Sockets = 1 + slices.Index(numbers, value)
				return oneOf("number of sockets", value, numbers)
			},
		},
	}
}

func oneOf(kind, word string, known []string) error {
	if slices.Contains(known, word) {
		return nil
	}
	return story.Unknown(kind, word, known)
}

func flagOption(name, about string, field func(*faults.DevicePlan) *bool) Option {
	return Option{
		Name: name, About: about,
		get: func(d *faults.DevicePlan) (string, bool) { return "", *field(d) },
		set: func(_ *Plan, d *faults.DevicePlan, _ string) error {
			*field(d) = true
			return nil
		},
	}
}

// textOption returns an option whose value is a word. check may be nil.
func textOption(name, value, about string, field func(*faults.DevicePlan) *string, check func(*Plan, string) error) Option {
	return Option{
		Name: name, Value: value, About: about,
		get: func(d *faults.DevicePlan) (string, bool) { return *field(d), *field(d) != "" },
		set: func(p *Plan, d *faults.DevicePlan, value string) error {
			*field(d) = value
			if check == nil {
				return nil
			}
			return check(p, value)
		},
	}
}

func placeOption(name, about string, field func(*faults.DevicePlan) **internet.Place) Option {
	return Option{
		Name: name, Value: "PLACE", About: about,
		get: func(d *faults.DevicePlan) (string, bool) {
			if at := *field(d); at != nil {
				return fmt.Sprintf("%g,%g", at.X, at.Y), true
			}
			return "", false
		},
		set: func(p *Plan, d *faults.DevicePlan, value string) (err error) {
			*field(d), err = p.parsePlace(value)
			return err
		},
	}
}

// near returns the place of a device, with its last mile.
func near(at internet.Place) *internet.Place { return faults.DevicePlace(at.X, at.Y) }

func (p *Plan) parsePlace(word string) (*internet.Place, error) {
	const farthest = 1000
	if i := slices.IndexFunc(p.Members, func(m faults.MemberPlan) bool { return m.Name == word }); i >= 0 {
		return near(p.Members[i].Place), nil
	}
	first, second, _ := strings.Cut(word, ",")
	x, xErr := ParseNumber(first)
	y, yErr := ParseNumber(second)
	if xErr != nil || yErr != nil || math.Hypot(x, y) > farthest {
		return nil, fmt.Errorf("%q is not a place: name a server of the story, or write X,Y, up to %d from 0,0", input.Clip(word), farthest)
	}
	return faults.DevicePlace(x, y), nil
}

func (o Option) String() string {
	if o.Value == "" {
		return o.Name
	}
	return o.Name + "=" + o.Value
}

func (p *Plan) setOption(d *faults.DevicePlan, word string) error {
	name, value, hasSign := strings.Cut(word, "=")
	if name == "" {
		return errors.New("write an option as in nat=strict, without blanks")
	}
	var known []string
	for _, o := range DeviceOptions() {
		known = append(known, o.Name)
		if o.Name != name {
			continue
		}
		if takesValue := o.Value != ""; hasSign != takesValue || (takesValue && value == "") {
			return fmt.Errorf("write the option %s as %v, without blanks", name, o)
		}
		return o.set(p, d, value)
	}
	return story.Unknown("option", name, known)
}

func optionsOf(d *faults.DevicePlan) (words []string) {
	for _, o := range DeviceOptions() {
		if value, isSet := o.get(d); isSet {
			o.Value = value
			words = append(words, o.String())
		}
	}
	return words
}

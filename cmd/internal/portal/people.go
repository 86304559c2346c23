package portal

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/admin"
)

// ownedDevices yields the devices that somebody has signed in.
func ownedDevices(s *fsm.State) iter.Seq[*network.Device] {
	return func(yield func(*network.Device) bool) {
		for n := range s.Networks.Networks() {
			for d := range s.Networks.Devices(n.ID) {
				if d.Owner != "" && !yield(d) {
					return
				}
			}
		}
	}
}

func (p *Portal) people(s *fsm.State) map[string]admin.Person {
	all := map[string]admin.Person{}
	for _, name := range p.signIn.In(s).Barred {
		all[name] = admin.Person{Name: name, Barred: true}
	}
	for d := range ownedDevices(s) {
		who := all[d.Owner]
		if who.Name, who.Devices = d.Owner, who.Devices+1; d.Authorized {
			who.Authorized++
		}
		all[d.Owner] = who
	}
	return all
}

// People implements [admin.SignIn].
func (p *Portal) People(context.Context) ([]admin.Person, error) {
	all := slices.AppendSeq([]admin.Person{}, maps.Values(p.people(p.state())))
	slices.SortFunc(all, func(a, b admin.Person) int { return cmp.Compare(a.Name, b.Name) })
	return all, nil
}

// BarPerson implements [admin.SignIn].
func (p *Portal) BarPerson(ctx context.Context, q *admin.PersonChange) (*admin.Person, error) {
	name := strings.TrimSpace(q.Name)
	if !strings.HasPrefix(name, subjectPrefix) {
		name = strings.ToLower(name)
	}
	if !isPrintable(name, maxPerson) || !strings.Contains(name, "@") && !strings.HasPrefix(name, subjectPrefix) {
		return nil, admin.Refuse("", "a person is named by their e-mail address", "rootctl person list shows the names")
	}
	change := func(s *fsm.State, c *signInSettings) ([]fsm.Command, error) {
		if c.Barred = slices.DeleteFunc(c.Barred, func(other string) bool { return other == name }); !q.Barred {
			return nil, nil
		}
		c.Barred = append(c.Barred, name)
		return shutOut(s, name), nil
	}
	// A device may sign in while the first change is on its way. None can after it, so the second one finds them all.
	err := p.signIn.Edit(admin.WithAttempt(ctx, nil), "change person", change)
	if err == nil {
		err = p.signIn.Edit(ctx, "change person", change)
	}
	who := p.people(p.state())[name]
	who.Name = name
	return &who, err
}

// shutOut returns the commands that bar all devices of a person.
func shutOut(s *fsm.State, owner string) (commands []fsm.Command) {
	for d := range ownedDevices(s) {
		if d.Owner == owner && !d.Barred() {
			change := network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceRefuse, To: network.Device{Network: d.Network, Address: d.Address}}
			commands = append(commands, fsm.Devices{DeviceChanges: network.DeviceChanges{change}})
		}
	}
	return commands
}

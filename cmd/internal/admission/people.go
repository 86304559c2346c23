package admission

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/rootd/rootd/cmd/internal/records"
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

func countDevice(who *admin.Person, d *network.Device) {
	who.Devices++
	if d.Authorized {
		who.Authorized++
	}
}

// People implements [admin.SignIn].
func (a *Service) People(context.Context) ([]admin.Person, error) {
	s, byName := a.state(), map[string]admin.Person{}
	for barred := range records.BarredPeople.All(records.In(s)) {
		byName[barred.Key] = admin.Person{Name: barred.Key, Barred: true}
	}
	for d := range ownedDevices(s) {
		who := byName[d.Owner]
		who.Name = d.Owner
		countDevice(&who, d)
		byName[d.Owner] = who
	}
	all := slices.AppendSeq([]admin.Person{}, maps.Values(byName))
	slices.SortFunc(all, func(x, y admin.Person) int { return cmp.Compare(x.Name, y.Name) })
	return all, nil
}

func personIn(s *fsm.State, name string) *admin.Person {
	who := &admin.Person{Name: name, Barred: records.BarredPeople.Has(records.In(s), name)}
	for d := range ownedDevices(s) {
		if d.Owner == name {
			countDevice(who, d)
		}
	}
	return who
}

// personName returns the name of a person as an operator has typed it.
func personName(typed string) (string, error) {
	name := strings.TrimSpace(typed)
	if !strings.HasPrefix(name, subjectPrefix) {
		name = strings.ToLower(name)
	}
	if !isPrintable(name, maxPerson) || !strings.Contains(name, "@") && !strings.HasPrefix(name, subjectPrefix) {
		return "", admin.Refuse("", "a person is named by their e-mail address", "rootctl person list shows the names")
	}
	return name, nil
}

// BarPerson implements [admin.SignIn].
func (a *Service) BarPerson(ctx context.Context, q *admin.PersonChange) (*admin.Person, error) {
	name, err := personName(q.Name)
	if err != nil {
		return nil, err
	}
	change := func(tx *records.Tx) error {
		if q.Barred {
			records.BarredPeople.Put(tx, &records.Barred{Row: records.Row{Key: name}})
			tx.Add(shutOut(tx.State, name)...)
		} else {
			records.BarredPeople.Delete(tx, name)
		}
		return nil
	}
	// A device may sign in while the first change is on its way. None can after it, so the second one finds them all.
	err = a.records.Edit(admin.WithAttempt(ctx, nil), "change person", change)
	if err == nil {
		err = a.records.Edit(ctx, "change person", change)
	}
	return personIn(a.state(), name), err
}

// shutOut returns the commands that bar all devices of a person.
func shutOut(s *fsm.State, owner string) (commands []fsm.Command) {
	for d := range ownedDevices(s) {
		if d.Owner == owner && !d.Barred() {
			device := network.Device{Network: d.Network, Address: d.Address}
			change := network.DeviceChange{Set: network.DeviceAuthorized | network.DeviceRefuse, To: device}
			commands = append(commands, fsm.Devices{DeviceChanges: network.DeviceChanges{change}})
		}
	}
	return commands
}

package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// selectionActions are the buttons for the selected rows of a table of devices.
func selectionActions() map[string]action {
	always := func(change func(*admin.DeviceChange)) deviceEdit {
		return func(_ url.Values, _ *admin.Network, c *admin.DeviceChange) error {
			change(c)
			return nil
		}
	}
	return map[string]action{
		"authorize": {networks, changeSelection("%s authorized", always(authorize))},
		"refuse":    {networks, changeSelection("%s refused", always(block))},
		"shut-out":  {networks, changeSelection("%s blocked", always(block))},
		"forget":    {networks, changeSelection("%s forgotten", always(func(c *admin.DeviceChange) { c.Forget = true }))},
		"edit":      {networks, changeSelection("%s changed", readSelectionFields)},
	}
}

func authorize(c *admin.DeviceChange) {
	c.Authorized = true
	c.Mark(&c.Authorized)
}

func block(c *admin.DeviceChange) { c.Mark(&c.Authorized) }

// deviceEdit fills in the change that each selected device of a network gets.
type deviceEdit func(form url.Values, n *admin.Network, c *admin.DeviceChange) error

// readSelectionFields reads the fields beside the buttons. An empty field changes nothing.
func readSelectionFields(form url.Values, n *admin.Network, c *admin.DeviceChange) error {
	given := func(field string) bool { return strings.TrimSpace(form.Get(field)) != "" }
	var tagsErr, forErr, watchErr error
	if given("owner") {
		c.Owner = admin.ParseOwner(form.Get("owner"))
		c.Mark(&c.Owner)
	}
	if strings.EqualFold(strings.TrimSpace(form.Get("tags")), "none") {
		c.Mark(&c.Tags)
	} else if given("tags") {
		c.Add = new(admin.DeviceItems)
		c.Add.Tags, tagsErr = readTags(n, form, "tags")
		c.Mark(&c.Add)
	}
	if given("for") {
		c.ForSeconds, forErr = readSeconds(form, "for")
		c.Mark(&c.ForSeconds)
	}
	if given("watch") {
		c.WatchSeconds, watchErr = readSeconds(form, "watch")
		c.Mark(&c.WatchSeconds)
	}
	if len(c.Set) == 0 {
		return inField("owner", errors.New("fill in at least one field; an empty field changes nothing"))
	}
	return errors.Join(tagsErr, forErr, watchErr)
}

// selection returns the selected devices by network. A checkbox has NETWORK-ADDRESS; a field has addresses in the network of the page.
func (q *request) selection() (all []admin.DeviceChanges, count int, err error) {
	for _, text := range admin.SplitWords(q.PostForm["device"]...) {
		network, address, hasNetwork := strings.Cut(strings.ToLower(text), "-")
		if !hasNetwork {
			network, address = cmp.Or(q.PostForm.Get("network"), q.PathValue("id")), network
		}
		id, badNetwork := vl2.ParseNetworkID(network)
		a, badAddress := vl1.ParseAddress(address)
		if badNetwork != nil || badAddress != nil {
			why := fmt.Errorf("%q is not the address of a device: it has ten digits, which zerotier-cli info shows", text)
			return nil, 0, badInput(inField("device", why))
		}
		if err := q.session.rights.PermitNetwork(id); err != nil {
			return nil, 0, err
		}
		i := slices.IndexFunc(all, func(c admin.DeviceChanges) bool { return c.Network == id })
		if i < 0 {
			i, all = len(all), append(all, admin.DeviceChanges{Network: id})
		}
		all[i].Devices, count = append(all[i].Devices, admin.DeviceChange{Address: a}), count+1
	}
	if count == 0 {
		return nil, 0, badInput(errors.New("select at least one device"))
	}
	return all, count, nil
}

// changeSelection returns an action that applies one change to all selected devices. done is its message, with a verb for the devices.
func changeSelection(done string, edit deviceEdit) func(*request) (string, error) {
	return func(q *request) (string, error) {
		all, count, err := q.selection()
		if err != nil {
			return "", err
		}
		message := fmt.Sprintf(done, plural(count, "device", "devices"))
		if count == 1 {
			message = fmt.Sprintf(done, all[0].Devices[0].Address)
		}
		var warnings []string
		for i := range all {
			more, err := q.prepareSelection(&all[i], edit)
			if err != nil {
				return "", err
			}
			warnings = append(warnings, more...)
		}
		if err := q.reviewAll(all); err != nil {
			return "", err
		}
		message = withWarnings(message, warnings)
		for i := range all {
			q.attempt = admin.Attempt{} // each network has its own entry in the audit log
			if message, err = q.saveDevices(&all[i], message); err != nil {
				return "", err
			}
		}
		return message, nil
	}
}

// prepareSelection gives the selected devices of one network their change, and returns warnings about it.
func (q *request) prepareSelection(selected *admin.DeviceChanges, edit deviceEdit) (warnings []string, err error) {
	n, err := q.ShowNetwork(q.Context(), selected.Network)
	if err != nil {
		return nil, err
	}
	var change admin.DeviceChange
	if err := edit(q.PostForm, n, &change); err != nil {
		return nil, badInput(err)
	}
	for i := range selected.Devices {
		change.Address = selected.Devices[i].Address
		selected.Devices[i] = change
	}
	if n.Public && change.Forget {
		warnings = append(warnings, "the network is public, so a device that still runs comes back")
	}
	return warnings, q.check(selected)
}

// reviewAll reviews the changes of several networks before any of them is made. If one needs a confirmation, that shows all warnings.
func (q *request) reviewAll(all []admin.DeviceChanges) (held error) {
	if len(all) == 1 {
		return nil // saving it includes the review
	}
	var warnings []string
	for i := range all {
		wasHeld := q.held
		_, err := q.review(&admin.Proposal{Devices: &all[i]})
		switch {
		case q.held != wasHeld:
			warnings, held = append(warnings, q.held.Warnings...), err
			q.held.Warnings = warnings
		case err != nil:
			q.held = nil
			return err
		}
	}
	return held
}

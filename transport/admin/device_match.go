package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
)

// MatchDevice returns the device that an operator means by a text: its name, in any case, its address, or the beginning of that. A name
// goes before the beginning of an address. A whole address need not be among the known devices. The error is [ErrNotFound] if none matches.
func MatchDevice(known []Device, text string) (vl1.Address, error) {
	names := make([]DeviceName, len(known))
	for i := range known {
		names[i] = DeviceName{Address: known[i].Address, Name: known[i].Name}
	}
	return matchDeviceName(names, text)
}

// DeviceName is what is needed of a device to find it.
type DeviceName struct {
	Address  vl1.Address
	Name     string
	Revision uint64 // 0: a change cannot depend on it
}

func matchDeviceName(known []DeviceName, text string) (vl1.Address, error) {
	trimmed := strings.TrimSpace(text)
	if trimmed == "" {
		return 0, &Error{Status: http.StatusBadRequest, Why: "the device is an empty text", Hint: "give its name or its address"}
	}
	var exact, anyCase, byPrefix []vl1.Address
	first, last, notDigits := vl1.ParseAddressRange(trimmed)
	for i := range known {
		d := &known[i]
		if d.Name == text {
			exact = append(exact, d.Address)
		}
		if strings.EqualFold(strings.TrimSpace(d.Name), trimmed) {
			anyCase = append(anyCase, d.Address)
		}
		if notDigits == nil && d.Address >= first && d.Address <= last {
			byPrefix = append(byPrefix, d.Address)
		}
	}
	found, isAddress := exact, notDigits == nil && first == last
	if len(found) == 0 {
		found = anyCase
	}
	switch {
	case isAddress && len(found) == 0:
		return first, nil
	case isAddress && len(byPrefix) > 0 && !slices.Equal(found, byPrefix):
		other := found[slices.IndexFunc(found, func(a vl1.Address) bool { return a != first })]
		why := fmt.Sprintf("%s is the address of one device, and the name of device %s", trimmed, other)
		return 0, Refuse("", why, fmt.Sprintf("give %s another name first", other))
	case len(found) == 0:
		found = byPrefix
	}
	switch len(found) {
	case 0:
		return 0, &Error{Status: http.StatusNotFound, Why: "no device has the name or address " + trimmed, Hint: deviceHint(known, trimmed)}
	case 1:
		return found[0], nil
	}
	return 0, Refuse("", fmt.Sprintf("%d devices match %s: %s", len(found), trimmed, someAddresses(found)), "write the whole address")
}

// deviceHint returns the hint for a text that matches no device.
func deviceHint(known []DeviceName, text string) string {
	names := make([]string, len(known))
	for i := range known {
		names[i] = known[i].Name
	}
	if similar := input.SimilarName(text, names); similar != "" {
		return "did you mean " + similar + "?"
	}
	return "for a device that has not asked to join, give the whole address: zerotier-cli info shows it"
}

func someAddresses(all []vl1.Address) string {
	const most = 5
	var texts []string
	for _, a := range all[:min(len(all), most)] {
		texts = append(texts, a.String())
	}
	if len(all) > most {
		texts = append(texts, "…")
	}
	return strings.Join(texts, ", ")
}

// matchDevices returns the devices that texts name, each once. If lists is set, a text may name several. A device that is named by its
// whole address has no revision, because no change can make that text mean another one.
func matchDevices(known []DeviceName, texts []string, lists bool) (found []DeviceName, err error) {
	named := map[string]bool{} // spares a search through all devices for each address
	for i := range known {
		named[strings.ToLower(strings.TrimSpace(known[i].Name))] = true
	}
	listed := map[vl1.Address]bool{}
	for _, text := range texts {
		items := []string{text}
		if lists {
			items = splitDevices(text, named)
		}
		for _, item := range items {
			d, err := matchItem(known, named, item)
			if err != nil {
				return nil, err
			}
			if !listed[d.Address] {
				listed[d.Address], found = true, append(found, d)
			}
		}
	}
	return found, nil
}

func matchItem(known []DeviceName, named map[string]bool, text string) (DeviceName, error) {
	if a, err := vl1.ParseAddress(text); err == nil && !named[strings.ToLower(text)] {
		return DeviceName{Address: a}, nil
	}
	a, err := matchDeviceName(known, text)
	if i := slices.IndexFunc(known, func(d DeviceName) bool { return d.Address == a }); i >= 0 {
		return known[i], err
	}
	return DeviceName{Address: a}, err
}

// splitDevices splits a list of devices, but not a name. Spaces separate only whole addresses: the words of a mistyped name could be the
// beginnings of other addresses.
func splitDevices(text string, named map[string]bool) (items []string) {
	if named[strings.ToLower(strings.TrimSpace(text))] || len(SplitList(text)) == 0 {
		return []string{text}
	}
	for _, item := range SplitList(text) {
		if words := strings.Fields(item); allAddresses(words) && !named[strings.ToLower(item)] {
			items = append(items, words...)
		} else {
			items = append(items, item)
		}
	}
	return items
}

func allAddresses(texts []string) bool {
	return !slices.ContainsFunc(texts, func(text string) bool { _, err := vl1.ParseAddress(text); return err != nil })
}

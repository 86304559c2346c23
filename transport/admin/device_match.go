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
func deviceHint(known []Device, text string) string {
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

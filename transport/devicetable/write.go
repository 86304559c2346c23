package devicetable

import (
	"encoding/csv"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/transport/admin"
)

// Writer writes the devices of a network as CSV. It belongs to one goroutine.
type Writer struct {
	csv     *csv.Writer
	network *admin.Network
}

// NewWriter returns a writer that has buffered the header.
func NewWriter(w io.Writer, n *admin.Network) *Writer {
	out := csv.NewWriter(w)
	_ = out.Write(slices.DeleteFunc(slices.Clone(written[:]), func(title string) bool { return title == "" })) // Flush returns the error
	return &Writer{out, n}
}

// Write adds the row of a device.
func (w *Writer) Write(d *admin.Device) error {
	authorized := yesNo(d.Authorized)
	if d.Waiting || d.Prepared {
		authorized = waiting
	}
	cells := []string{
		protectAddress(d.Address.String()), protect(trim(d.Name)), ipsText(d.Addresses), authorized,
		protect(TagsText(w.network, d.Tags)), protect(CapabilitiesText(w.network, d.Capabilities)),
	}
	for _, s := range switches {
		cells = append(cells, yesNo(*s.setting(&d.DeviceSettings)))
	}
	cells = append(cells, protect(d.Owner), protect(CleanNote(d.Note)), admin.SecondsText(d.WatchSeconds), ipsText(d.SharedAddresses))
	return w.csv.Write(cells)
}

func ipsText(ips []netip.Addr) string {
	texts := make([]string, len(ips))
	for i, ip := range ips {
		texts[i] = ip.String()
	}
	return strings.Join(texts, " ")
}

// Flush writes the buffered rows.
func (w *Writer) Flush() error {
	w.csv.Flush()
	return w.csv.Error()
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// TagsText returns the cell for the tags of a device.
func TagsText(n *admin.Network, tags []admin.DeviceTag) string {
	texts := make([]string, len(tags))
	for i, t := range tags {
		texts[i] = n.TagText(t)
	}
	return strings.Join(texts, " ")
}

// CapabilitiesText returns the cell for the capabilities of a device.
func CapabilitiesText(n *admin.Network, ids []uint32) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = fmt.Sprint(id)
		for j := range n.Capabilities {
			if c := &n.Capabilities[j]; c.ID == id && c.Name != "" {
				texts[i] = c.Name
			}
		}
	}
	return strings.Join(texts, " ")
}

// protectAddress puts an apostrophe before the few addresses that a spreadsheet would change: 0012345678 and 12345678e9.
func protectAddress(text string) string {
	if _, err := strconv.ParseFloat(text, 64); err == nil && (text[0] == '0' || strings.Contains(text, "e")) {
		return "'" + text
	}
	return text
}

// notText matches what a spreadsheet takes for a formula, or changes as a number or a date. It also matches such a text behind
// apostrophes, so that [unprotect] can tell those of a name from the one that [protect] adds.
var notText = regexp.MustCompile(`^['"\s\p{Z}]*([-=+@＝＋－＠]|0[0-9]+$|[0-9]{12,}$|[0-9.,]+([-/:.,eE][-+]?[0-9]+)+$)`)

// protect puts an apostrophe before a text that a spreadsheet would not keep as it is. Where semicolons separate cells, a spreadsheet
// begins a new cell behind each of them, whatever the quotes say.
func protect(text string) string {
	return eachPart(text, func(part string) string {
		if notText.MatchString(part) {
			return "'" + part
		}
		return part
	})
}

// unprotect is the reverse of [protect].
func unprotect(text string) string {
	if !strings.Contains(text, "'") {
		return text
	}
	return eachPart(text, func(part string) string {
		if notText.MatchString(part) {
			return strings.TrimPrefix(part, "'")
		}
		return part
	})
}

func eachPart(text string, change func(string) string) string {
	parts := strings.Split(text, ";")
	for i := range parts {
		parts[i] = change(parts[i])
	}
	return strings.Join(parts, ";")
}

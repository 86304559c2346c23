package devicetable

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
)

// A table from ZeroTier Central lists all members, also the refused ones. It is the CSV of ZeroTier's manual, or flattened JSON.

var (
	// The ID of a member is NETWORK-NODE.
	memberID       = regexp.MustCompile(`(?i)^([0-9a-f]{16})-([0-9a-f]{10})$`)
	memberIDInText = regexp.MustCompile(`(?im)(^|[,;\t|] ?)"?[0-9a-f]{16}-[0-9a-f]{10}"?([,;\t|]|$)`)

	// nestedAccess is in a cell that holds a whole config, as JSON, Python or PowerShell writes it.
	nestedAccess = regexp.MustCompile(`(?i)[{;,] ?["']*authorized["']* ?[:=] ?(true|false)`)

	// These match a header, as [titleKey] returns it.
	centralTitle = regexp.MustCompile(`^(config(authorized|ipassignments\d*|identity)|ipassignments\d+|ipv[46]assignments\d*)$`)
	listTitle    = regexp.MustCompile(`^(?:config)?(ipassignments?|ipv[46]assignments|tags|capabilities)\d*$`)

	twoIndexes = regexp.MustCompile(`\d\D+\d`)
)

// manualColumns are those of the example in ZeroTier's manual. With curl and jq, it writes no header.
var manualColumns = []string{"id", "lastSeen", "physicalAddress", "ipAssignment", "name"}

// manualHeader returns the header for a file that has none, or nil.
func manualHeader(text string) *header {
	for _, separator := range ",;\t" {
		for rec := range records(text, separator) {
			if rec.err == nil && isBlank(rec.cells) {
				continue
			}
			if len(rec.cells) == len(manualColumns) && memberID.MatchString(trim(rec.cells[0])) {
				return newHeader(record{cells: manualColumns}, separator)
			}
			break
		}
	}
	return nil
}

// centralColumns are the columns that only a table from Central has, as indexes in the cells of a row.
type centralColumns struct {
	ips, tags, capabilities []int // a list may be spread over several
	identity                int   // -1: none
	networks                []int // those that may name the network of a member

	network string // of the first row that names one
}

// findCentralColumns sets h.central if the table is from Central.
func (h *header) findCentralColumns(text string) {
	keys := make([]string, len(h.cells))
	for i, cell := range h.cells {
		keys[i] = titleKey(cell)
	}
	first := func(titles ...string) int {
		return slices.IndexFunc(keys, func(key string) bool { return slices.Contains(titles, key) })
	}
	isNewAPI := first("deviceid") >= 0 && first("status") >= 0 && first("networkid", "identity", "activebridge", "noautoassignips") >= 0
	hasCentralCells := memberIDInText.MatchString(text) || nestedAccess.MatchString(text)
	if !isNewAPI && !hasCentralCells && !slices.ContainsFunc(keys, centralTitle.MatchString) {
		return
	}
	c := &centralColumns{identity: first("configidentity", "identity")}
	for i, key := range keys {
		if key == "id" || key == "networkid" || key == "confignwid" || i == h.index[columnAddress] {
			c.networks = append(c.networks, i)
		}
		switch match := listTitle.FindStringSubmatch(key); {
		case match == nil:
		case match[1] == "tags":
			c.tags = append(c.tags, i)
		case match[1] == "capabilities":
			c.capabilities = append(c.capabilities, i)
		default:
			c.ips = append(c.ips, i)
		}
	}
	for kind, title := range map[column]string{columnBridge: "configactivebridge", columnNoAutoAssign: "confignoautoassignips"} {
		h.index[kind] = max(h.index[kind], first(title))
	}
	if !h.has(columnAuthorized) && first("deviceid") >= 0 {
		h.index[columnAuthorized] = first("status")
	}
	for kind, i := range h.index {
		if c.reads(i) {
			h.index[kind] = -1
		}
	}
	h.central = c
}

// reads reports whether [centralColumns.read] takes the cells of a column. c may be nil.
func (c *centralColumns) reads(i int) bool {
	return c != nil && i >= 0 && (i == c.identity || slices.Contains(slices.Concat(c.ips, c.tags, c.capabilities), i))
}

// read adds the lists and the identity to a row.
func (c *centralColumns) read(row *Row, h *header, cells []string) (err error) {
	cell := func(i int) string {
		if i < 0 || i >= len(cells) || slices.Contains([]string{"-", "null", "none", "nan"}, strings.ToLower(trim(cells[i]))) {
			return ""
		}
		return unprotect(trim(cells[i]))
	}
	for _, i := range slices.Concat(c.ips, c.tags, c.capabilities) {
		if strings.Contains(cell(i), "System.Object") {
			return fmt.Errorf("PowerShell has written %q in place of the list %q: use -join, or save JSON for rootctl network adopt",
				input.Clip(cell(i)), input.Clip(h.cells[i]))
		}
	}
	for _, i := range c.ips {
		var wrong error
		row.IPs, wrong = appendIPs(row.IPs, strings.Join(itemsOf(cell(i)), " "))
		err = errors.Join(err, wrong)
	}
	var capabilities, tags []string
	for _, i := range c.capabilities {
		capabilities = append(capabilities, itemsOf(cell(i))...)
	}
	for _, i := range c.tags {
		if twoIndexes.MatchString(h.cells[i]) { // an empty cell is the half of a pair, too
			tags = append(tags, cell(i))
		} else {
			tags = append(tags, itemsOf(cell(i))...)
		}
	}
	tagsText, tagsErr := joinTags(tags)
	row.Tags, row.Capabilities = cmp.Or(row.Tags, tagsText), cmp.Or(row.Capabilities, strings.Join(capabilities, " "))
	// Unlike an empty cell, an empty list says that the device has none.
	if row.Tags == "" && len(c.tags) == 1 && strings.HasPrefix(cell(c.tags[0]), "[") {
		row.Tags = "none"
	}
	if row.Capabilities == "" && len(c.capabilities) == 1 && strings.HasPrefix(cell(c.capabilities[0]), "[") {
		row.Capabilities = "none"
	}
	for _, i := range c.networks {
		err = cmp.Or(err, c.checkNetwork(cell(i)))
	}
	return errors.Join(err, tagsErr, row.readIdentity(cell(c.identity)))
}

// itemsOf returns the items of a list as JSON or Python writes it, or of one that is joined.
func itemsOf(cell string) []string {
	return strings.FieldsFunc(cell, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`[]"',;|`, r) })
}

// joinTags writes IDs and values, which alternate, as ID=VALUE. Central writes false or null for a tag without a value.
func joinTags(items []string) (string, error) {
	if slices.ContainsFunc(items, func(item string) bool { return strings.Contains(item, "=") }) {
		return strings.Join(items, " "), nil
	}
	if len(items)%2 != 0 {
		return "", fmt.Errorf("the tags %q are not pairs of ID and value", input.Clip(strings.Join(items, " ")))
	}
	var tags []string
	for pair := range slices.Chunk(items, 2) {
		if !slices.Contains([]string{"", "false", "null", "none"}, strings.ToLower(pair[1])) {
			tags = append(tags, strings.TrimSuffix(pair[0], ".0")+"="+strings.TrimSuffix(pair[1], ".0")) // pandas makes floats of them
		}
	}
	return strings.Join(tags, " "), nil
}

var networkInCell = regexp.MustCompile(`^([0-9a-f]{16})($|-)`)

// checkNetwork refuses the members of a second network. They would get into one that has never let them in.
func (c *centralColumns) checkNetwork(cell string) error {
	match := networkInCell.FindStringSubmatch(strings.ToLower(cell))
	if match == nil {
		return nil
	}
	if c.network = cmp.Or(c.network, match[1]); match[1] != c.network {
		return fmt.Errorf("it is a member of network %s, and rows above are of %s: make a table for each network", match[1], c.network)
	}
	return nil
}

func (r *Row) readIdentity(cell string) error {
	if cell == "" || r.Address == 0 {
		return nil
	}
	id, err := vl1.ParseIdentity(cell)
	if err != nil || id.Address != r.Address {
		return fmt.Errorf("%q is not the identity of device %s", input.Clip(cell), r.Address)
	}
	r.Identity = &id
	return nil
}

const lacksAccessWarning = "this table from ZeroTier Central also lists refused members, and does not say which, so it authorizes no device: " +
	"add the column config.authorized to the export, or use rootctl network adopt"

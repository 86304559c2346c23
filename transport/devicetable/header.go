package devicetable

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/input"
)

// titleKey reduces a header to its letters and digits. A remark in brackets does not count: "Name (optional)".
func titleKey(title string) string {
	title, _, _ = strings.Cut(title, "(")
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, title)
}

// header is the row that names the columns.
type header struct {
	separator rune
	row       int
	cells     []string
	index     [columnKinds]int // in cells; -1: the table lacks the column
	known     int              // number of columns that are imported
	ignored   []string         // the others, quoted
	skipped   []skipped        // the same, those without a title, and those with free text
	// aboveDevice is true if the next row has a device. It tells the header from a line such as "Device,router" above it.
	aboveDevice bool
	central     *centralColumns // nil: the table is not from ZeroTier Central
}

func (h *header) has(c column) bool { return h.index[c] >= 0 }

// cell returns a cell of a row without blanks around it. A dash is an empty cell.
func (h *header) cell(cells []string, c column) string {
	if !h.has(c) || h.index[c] >= len(cells) {
		return ""
	}
	if text := trim(cells[h.index[c]]); text != "-" {
		return text
	}
	return ""
}

const (
	maxRowsAbove = 50      // rows with titles above the header
	maxBytesHead = 1 << 20 // of a file, in which the header is searched

	maxBytesSample = 64 << 10 // of a file, in which IDs of Central are searched
)

// findHeader tries each separator on the first rows, and returns the row that is most like a header.
func findHeader(text string) (*header, error) {
	text = text[:min(len(text), maxBytesHead)]
	var best *header
	for _, separator := range ",;\t|" {
		for _, h := range candidates(text, separator) {
			if best == nil || h.beats(best) {
				best = h
			}
		}
	}
	if headless := manualHeader(text); headless != nil {
		best = headless
	}
	if best == nil {
		return nil, noHeader(text)
	}
	best.findCentralColumns(text[:min(len(text), maxBytesSample)])
	return best, best.check()
}

func (h *header) beats(other *header) bool {
	if h.known != other.known {
		return h.known > other.known
	}
	return h.aboveDevice && !other.aboveDevice
}

// candidates returns those of the first rows that name a column of addresses.
func candidates(text string, separator rune) (all []*header) {
	var above *header
	for rec := range records(text, separator) {
		if rec.row > maxRowsAbove+2 {
			break
		}
		if rec.err != nil || isBlank(rec.cells) {
			continue
		}
		if above != nil {
			_, err := parseAddress(above.cell(rec.cells, columnAddress))
			above.aboveDevice, above = err == nil, nil
		}
		if h := newHeader(rec, separator); h.has(columnAddress) {
			all, above = append(all, h), h
		}
	}
	return all
}

func newHeader(rec record, separator rune) *header {
	h := &header{separator: separator, row: rec.row, cells: slices.Clone(rec.cells)}
	keys := make([]string, len(h.cells))
	for i, cell := range h.cells {
		keys[i] = titleKey(cell)
	}
	for c := range columnKinds {
		h.index[c] = -1
		for _, title := range titles[c] {
			if i := slices.Index(keys, title); i >= 0 {
				h.index[c], keys[i] = i, ""
				h.known++
				break
			}
		}
	}
	return h
}

// check refuses a header that can be misread, and lists the columns that are not imported.
func (h *header) check() error {
	const mostIgnored = 30
	for i, cell := range h.cells {
		if i == h.index[columnOwner] || i == h.index[columnNote] { // "stolen" in a note still puts the access of its device in doubt
			h.skipped = append(h.skipped, skipped{index: i, title: fmt.Sprintf("%q", input.Clip(trim(cell)))})
		}
		if slices.Contains(h.index[:], i) || h.central.reads(i) {
			continue
		}
		key, title := titleKey(cell), input.Clip(trim(cell))
		if title == "" {
			h.skipped = append(h.skipped, skipped{index: i, title: fmt.Sprint(i + 1)})
			continue
		}
		h.skipped = append(h.skipped, skipped{index: i, title: fmt.Sprintf("%q", title), meaning: meaningOf(key)})
		for _, used := range h.index {
			if used >= 0 && titleKey(h.cells[used]) == key {
				return fmt.Errorf("row %d: columns %d and %d are both called %q: rename or remove one", h.row, used+1, i+1, title)
			}
		}
		if !h.has(columnAuthorized) && h.central == nil && likeAuthorized(key) {
			return fmt.Errorf("row %d: the column %q is not known, and without it every device would be authorized: %s",
				h.row, title, renameHint)
		}
		if len(h.ignored) < mostIgnored {
			h.ignored = append(h.ignored, fmt.Sprintf("%q", title))
		}
	}
	return nil
}

// likeAuthorized reports whether a header is a misspelling, a translation or the opposite of "authorized".
func likeAuthorized(key string) bool {
	if slices.Contains([]string{"blocked", "disabled", "revoked", "denied", "shutout", "unauthorized", "deauthorized"}, key) {
		return true
	}
	isRecord := slices.ContainsFunc([]string{"by", "at", "on", "date"}, func(end string) bool { return strings.HasSuffix(key, end) })
	return strings.HasPrefix(key, "au") && len(key) >= 8 && !isRecord && input.Similar(key, []string{"authorized"}) != ""
}

func noHeader(text string) error {
	first, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if strings.HasPrefix(first, "{") || strings.HasPrefix(first, "[") {
		return errors.New("the file is JSON or TOML, not a table: rootctl network device list NETWORK -o csv writes one, " +
			"and rootctl network adopt reads the JSON of ZeroTier Central")
	}
	return fmt.Errorf("no row names a column \"address\" or \"node id\": put a header such as address,name,ip above the devices, "+
		"with commas, semicolons or tabs; the file begins with %q", input.Clip(first))
}

// Package devicetable reads and writes the devices of a network as a table for spreadsheets. See docs/device-tables.md.
//
//	read.go     splits a file into rows
//	columns.go  the columns, and their settings
//	header.go   finds the separator, the header and the columns
//	cell.go     reads one cell
//	refusal.go  finds a refusal in what is not imported
//	central.go  reads the tables of ZeroTier Central
//	list.go     reads a list of devices without a header
//	write.go    writes a table that imports again
//	mistake.go  lists the bad rows
//
// Functions keep no state and may be called from any goroutine.
package devicetable

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"iter"
	"reflect"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
)

// Table is the content of a file.
type Table struct {
	Rows     []Row    // the good ones, each device once
	Mistakes Mistakes // the bad ones
	Warnings []string // about parts of the file that were skipped
	// HasAuthorized, HasTags and HasCapabilities are true if the table has that column.
	HasAuthorized, HasTags, HasCapabilities bool
}

// Choice is a cell that has yes, no or nothing.
type Choice uint8

// The values of a [Choice].
const (
	Empty Choice = iota
	Yes
	No
)

// Or returns the choice, or the present value for an empty cell.
func (c Choice) Or(present bool) bool { return c == Yes || c == Empty && present }

// Read reads a table as spreadsheets save it. It returns an error if the file as a whole is not a table of devices.
func Read(file []byte) (*Table, error) {
	text, lossy, err := textOf(file)
	if err != nil {
		return nil, err
	}
	h, err := findHeader(text)
	if err != nil {
		return nil, err
	}
	t := &Table{HasAuthorized: h.has(columnAuthorized), HasTags: h.has(columnTags), HasCapabilities: h.has(columnCapabilities)}
	if c := h.central; c != nil {
		if !t.HasAuthorized {
			t.Warnings = append(t.Warnings, lacksAccessWarning)
		}
		t.HasAuthorized, t.HasTags, t.HasCapabilities = true, t.HasTags || c.tags != nil, t.HasCapabilities || c.capabilities != nil
	}
	expected := min(strings.Count(text, "\n"), len(text)/(2*vl1.AddressLen), admin.MaxDeviceChanges)
	t.Rows = make([]Row, 0, expected)
	r := &reader{Table: t, header: h, lossy: lossy, indexOf: make(map[vl1.Address]int, expected)}
	for rec := range records(text, h.separator) {
		if r.add(rec); r.count > admin.MaxDeviceChanges {
			return nil, fmt.Errorf("the table has more than %d rows: split it", admin.MaxDeviceChanges)
		}
	}
	if r.count == 0 {
		return nil, fmt.Errorf("the table has no devices below its header in row %d", h.row)
	}
	for i := range h.skipped {
		if err := h.skipped[i].checkFlag(); err != nil && !t.HasAuthorized {
			return nil, fmt.Errorf("row %d: %w", h.row, err)
		}
	}
	if r.skippedTexts > 0 {
		const warning = "owners or notes that are not imported, because they are not UTF-8 or have more than %d bytes: %d"
		t.Warnings = append(t.Warnings, fmt.Sprintf(warning, maxNote, r.skippedTexts))
	}
	if r.skippedWatches > 0 {
		const warning = "watches that are not imported, because they are no duration such as 10m: %d"
		t.Warnings = append(t.Warnings, fmt.Sprintf(warning, r.skippedWatches))
	}
	if len(h.ignored) > 0 {
		t.Warnings = append(t.Warnings, "columns that are not imported: "+strings.Join(h.ignored, ", "))
	}
	return t, nil
}

// textOf decodes a file. lossy reports that it has bytes of an unknown code page, which are now [utf8.RuneError]. Such a file is of use
// if they are all in columns that are not imported.
func textOf(file []byte) (text string, lossy bool, err error) {
	for magic, kind := range map[string]string{
		"PK\x03\x04": "a workbook (xlsx, ods, numbers) or a ZIP archive", "\xd0\xcf\x11\xe0": "a workbook (xls)",
	} {
		if bytes.HasPrefix(file, []byte(magic)) {
			return "", false, fmt.Errorf("the file is %s: save the sheet as CSV UTF-8", kind)
		}
	}
	text, err = input.Text(file)
	if err != nil && !isUTF16(file) {
		at := bytes.IndexFunc(file, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
		if at >= 0 {
			control, _ := utf8.DecodeRune(file[at:])
			line := 1 + bytes.Count(file[:at], []byte("\n"))
			return "", false, fmt.Errorf("line %d has the control character %U: remove it, or save the sheet as CSV UTF-8", line, control)
		}
		lossy = true
		text, err = input.Text(bytes.ToValidUTF8(file, []byte(string(utf8.RuneError))))
	}
	switch {
	case err != nil:
		return "", false, fmt.Errorf("the file is %w; save the sheet as CSV UTF-8", err)
	case strings.TrimSpace(text) == "":
		return "", false, errors.New("the file is empty")
	}
	return text, lossy, nil
}

func isUTF16(file []byte) bool {
	return len(file) > 1 && (file[0] >= 0xfe || file[0] == 0 || file[1] == 0)
}

// record is a row before its cells are read. cells is valid until the next record.
type record struct {
	row   int
	cells []string
	err   error // the quotes are wrong, so there are no cells
}

func records(text string, separator rune) iter.Seq[record] {
	return func(yield func(record) bool) {
		r := newCSV(text, separator)
		for breaks := 0; ; { // line breaks in cells do not count as rows
			start := r.InputOffset()
			cells, err := r.Read()
			if errors.Is(err, io.EOF) {
				return
			}
			raw := strings.Trim(text[start:r.InputOffset()], "\n")
			var line int
			if wrong, ok := errors.AsType[*csv.ParseError](err); ok {
				line = wrong.StartLine
				cells, err = withBareQuotes(raw, separator, wrong)
			} else {
				line, _ = r.FieldPos(0)
			}
			if !yield(record{line - breaks, cells, err}) {
				return
			}
			if err == nil {
				breaks += strings.Count(raw, "\n")
			}
		}
	}
}

func newCSV(text string, separator rune) *csv.Reader {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.FieldsPerRecord, r.ReuseRecord = separator, -1, true
	r.TrimLeadingSpace = separator != '\t' // it would skip empty cells between tabs
	return r
}

// withBareQuotes reads a row with a quote in the middle of a cell, such as 27" screen. Other mistakes with quotes stay mistakes: an open
// quote would swallow the rows below it.
func withBareQuotes(raw string, separator rune, wrong *csv.ParseError) ([]string, error) {
	if !errors.Is(wrong, csv.ErrBareQuote) {
		return nil, errors.New(`a cell begins with a quote and does not end with one; within quotes, write a quote as ""`)
	}
	r := newCSV(raw, separator)
	r.LazyQuotes = true
	return r.Read()
}

// reader adds records to a table.
type reader struct {
	*Table
	header  *header
	lossy   bool
	indexOf map[vl1.Address]int // in Rows
	count   int                 // of good and bad rows

	skippedTexts   int // owners and notes that cannot be stored
	skippedWatches int // cells of that column that are no duration

	refusing error // for the next device: see noteHeading
}

func (r *reader) add(rec record) {
	h := r.header
	if rec.row < h.row && rec.err == nil && r.hasDevice(rec.cells) {
		r.Warnings = append(r.Warnings, fmt.Sprintf("row %d is not imported, because it is above the header in row %d", rec.row, h.row))
	}
	if rec.row <= h.row || rec.err == nil && r.skips(rec.cells) {
		r.noteHeading(rec)
		return
	}
	r.count++
	if rec.err != nil {
		r.Mistakes.Add(rec.row, rec.err)
		return
	}
	row, err := r.row(rec)
	if err != nil {
		r.Mistakes.Add(rec.row, err)
		return
	}
	if i, twice := r.indexOf[row.Address]; !twice {
		r.indexOf[row.Address], r.Rows = len(r.Rows), append(r.Rows, row)
	} else if !r.Rows[i].same(&row) {
		r.Mistakes.Add(rec.row, fmt.Errorf("device %s is in row %d too, with other values", row.Address, r.Rows[i].Number))
	}
}

// noteHeading remembers a title or a comment such as "revoked devices". A device that is a comment, too, ends its effect.
func (r *reader) noteHeading(rec record) {
	if r.HasAuthorized || rec.err != nil || slices.Equal(rec.cells, r.header.cells) {
		return
	}
	text := strings.Join(rec.cells, " ")
	if addressInText.MatchString(text) {
		r.refusing = nil
	} else if word := refusalIn(text); word != "" {
		r.refusing = fmt.Errorf("%q in row %d may say that the devices below are refused: add a column \"authorized\" with yes and no, "+
			"or remove that row", word, rec.row)
	}
}

// checkSkipped refuses a row that authorizes its device, while a column that is not imported may say the opposite.
func (r *reader) checkSkipped(row *Row, cells []string) (err error) {
	if r.HasAuthorized && row.Authorized != Yes {
		return nil
	}
	err, r.refusing = r.refusing, nil
	for i := range r.header.skipped {
		column, cell := &r.header.skipped[i], ""
		if column.index < len(cells) {
			cell = trim(cells[column.index])
		}
		err = cmp.Or(err, column.check(cell, r.HasAuthorized))
	}
	return err
}

// same reports whether two rows differ in nothing but their number.
func (r *Row) same(o *Row) bool {
	renumbered := *o
	renumbered.Number = r.Number
	return reflect.DeepEqual(r, &renumbered)
}

func (r *reader) hasDevice(cells []string) bool {
	_, err := parseAddress(r.header.cell(cells, columnAddress))
	return err == nil
}

// skips reports whether a row is empty, a comment, the fence of a code block, or the header again.
func (r *reader) skips(cells []string) bool {
	first := trim(cells[0])
	if comment, ok := strings.CutPrefix(first, "#"); ok {
		_, err := parseAddress(trim(comment))
		return err == nil || strings.HasPrefix(comment, " ") && !r.hasDevice(cells)
	}
	fence := len(cells) == 1 && strings.HasPrefix(first, "```")
	return fence || isBlank(cells) || slices.Equal(cells, r.header.cells)
}

func isBlank(cells []string) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return trim(cell) != "" })
}

// row reads the cells of a record. The error joins those of all cells.
func (r *reader) row(rec record) (row Row, err error) {
	h := r.header
	if len(rec.cells) > len(h.cells) && !isBlank(rec.cells[len(h.cells):]) {
		return row, fmt.Errorf("it has %d cells and the header has %d: put quotes around a cell that contains %q",
			len(rec.cells), len(h.cells), h.separator)
	}
	if slices.ContainsFunc(rec.cells, r.swallowsRow) {
		return row, errors.New("a quote in it is closed only in a later row, so the rows between became one cell")
	}
	note := func(wrong error) { err = errors.Join(err, wrong) }
	choice := func(c column) Choice {
		value, wrong := parseChoice(c, h.cell(rec.cells, c))
		note(wrong)
		return value
	}
	row.Number = rec.row
	row.Address, err = parseAddress(h.cell(rec.cells, columnAddress))
	row.Name = CleanName(unprotect(h.cell(rec.cells, columnName)))
	note(checkName(row.Name, r.lossy))
	for _, c := range [...]column{columnIP, columnIPv4, columnIPv6} {
		var wrong error
		row.IPs, wrong = appendIPs(row.IPs, h.cell(rec.cells, c))
		note(wrong)
	}
	row.Tags, row.Capabilities = unprotect(h.cell(rec.cells, columnTags)), unprotect(h.cell(rec.cells, columnCapabilities))
	r.readInventory(&row, rec.cells)
	shared, wrong := parseSharedIPs(h.cell(rec.cells, columnSharedIP))
	note(wrong)
	row.SharedIPs = shared
	access, wrong := parseAccess(h.cell(rec.cells, columnAuthorized))
	note(wrong)
	row.Authorized = access
	for _, s := range switches {
		*s.cell(&row) = choice(s.column)
	}
	if h.central != nil {
		note(h.central.read(&row, h, rec.cells))
	}
	note(r.checkSkipped(&row, rec.cells))
	return row, err
}

// maxNote is the limit of [admin.DeviceSettings.Note], in bytes.
const maxNote = 500

// readInventory reads the owner, the note and the watch of a device.
func (r *reader) readInventory(row *Row, cells []string) {
	h := r.header
	row.Owner, row.Note = CleanName(unprotect(h.cell(cells, columnOwner))), CleanNote(unprotect(h.cell(cells, columnNote)))
	// Earlier versions skipped these columns, so a cell that cannot be stored does not make its table wrong.
	for _, text := range []*string{&row.Owner, &row.Note} {
		if len(*text) > maxNote || r.lossy && strings.ContainsRune(*text, utf8.RuneError) {
			*text = ""
			r.skippedTexts++
		}
	}
	row.KeepsNote = row.Note != "" && !strings.HasPrefix(titleKey(h.cells[h.index[columnNote]]), written[columnNote])
	text := h.cell(cells, columnWatch)
	if text == "" {
		return
	}
	if strings.EqualFold(text, "none") {
		text = "never"
	}
	seconds, err := admin.ParseShortSeconds(text)
	if err != nil {
		r.skippedWatches++
		return
	}
	row.WatchSeconds = &seconds
}

// swallowsRow reports whether a line within a cell is the row of a device. Two ditto marks in a column cause that.
func (r *reader) swallowsRow(cell string) bool {
	_, further, _ := strings.Cut(cell, "\n")
	for line := range strings.Lines(further) {
		if cells := strings.Split(line, string(r.header.separator)); len(cells) > 1 && r.hasDevice(cells) {
			return true
		}
	}
	return false
}

package devicetable

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
)

// Listed is a device in a list.
type Listed struct {
	Address vl1.Address
	Note    string
}

// ReadList reads a list of devices without a header. A line has an address with a note, or several addresses; # begins a comment.
// If the list lets its devices in, a note must not say the opposite. Errors begin with the line.
func ReadList(text string, letsIn bool) (all []Listed, err error) {
	number := 0
	for line := range strings.Lines(text) {
		number++
		listed, err := readLine(line, letsIn)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
		all = append(all, listed...)
	}
	return all, nil
}

// separates reports whether a character stands between the words of a list. Those of CSV do, too.
func separates(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`,;"`, r) }

var addressInText = regexp.MustCompile(`(?i)(?:^|[^0-9a-z])(?:0x)?([0-9a-f]{10})(?:$|[^0-9a-z])`)

func readLine(line string, letsIn bool) (listed []Listed, err error) {
	line, comment, _ := strings.Cut(line, "#")
	comment = strings.TrimFunc(comment, separates)
	words := strings.FieldsFunc(line, separates)
	if len(words) == 0 {
		return nil, nil
	}
	first, err := vl1.ParseAddress(words[0])
	if err != nil {
		return nil, err
	}
	_, note, _ := strings.Cut(line, words[0])
	note = strings.TrimFunc(note, separates)
	listed = []Listed{{Address: first}}
	if further := furtherAddresses(words[1:]); further != nil {
		listed, note = append(listed, further...), ""
	}
	if match := addressInText.FindStringSubmatch(note); match != nil {
		return nil, fmt.Errorf("%s in the note looks like the address of another device: give it a line of its own, "+
			"or put # before the note", match[1])
	}
	if letsIn {
		if err := checkNote(note, comment); err != nil {
			return nil, err
		}
	}
	if note == "" {
		note = comment
	}
	for i := range listed {
		listed[i].Note = note
	}
	return listed, nil
}

// furtherAddresses returns nil unless all words are addresses. A single one of decimal digits may be a phone number or a time.
func furtherAddresses(words []string) (listed []Listed) {
	if len(words) == 1 && onlyDigits.MatchString(words[0]) {
		return nil
	}
	for _, word := range words {
		a, err := vl1.ParseAddress(word)
		if err != nil {
			return nil
		}
		listed = append(listed, Listed{Address: a})
	}
	return listed
}

// checkNote refuses a note that may say that its device is refused. A comment counts only if it says nothing else.
func checkNote(note, comment string) error {
	cells := strings.FieldsFunc(note, func(r rune) bool { return strings.ContainsRune(",;\t|\"", r) })
	if words := strings.Fields(note); len(words) > 1 {
		cells = append(cells, words[len(words)-1]) // columns that blanks separate
	}
	saysNo := slices.ContainsFunc(cells, func(cell string) bool {
		choice, _ := parseAccess(trim(cell))
		return choice == No
	})
	switch {
	case saysNo || refusalIn(note) != "":
		return fmt.Errorf("%q may say that the device is refused: remove the line, or put # before the note", input.Clip(note))
	case onlyRefusal.MatchString(strings.ToLower(comment)):
		return fmt.Errorf("%q may say that the device is refused: remove the line, or the comment", comment)
	}
	return nil
}

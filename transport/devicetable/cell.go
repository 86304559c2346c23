package devicetable

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// trim removes blanks around a cell, and the invisible characters that come with text from a web page.
func trim(cell string) string {
	return strings.TrimFunc(cell, func(r rune) bool {
		return unicode.IsSpace(r) || r >= '\u200b' && strings.ContainsRune("\u200b\u200e\u200f\u202a\u202c\u2060", r)
	})
}

// parseAddress reads the address of a device. It never restores one from a number: a wrong guess would authorize a stranger.
func parseAddress(cell string) (vl1.Address, error) {
	text := strings.TrimPrefix(cell, "'")
	if quoted, ok := strings.CutPrefix(text, `="`); ok { // another way to keep digits as text
		text = strings.TrimSuffix(quoted, `"`)
	}
	if strings.Contains(text, "-") {
		text = memberID.ReplaceAllString(text, "$2")
	}
	a, err := vl1.ParseAddress(text)
	switch {
	case err != nil:
		return 0, notAnAddress(text)
	case a.Reserved():
		return 0, fmt.Errorf("address %s is reserved: no device has it", a)
	}
	return a, nil
}

const wasNumber = "was turned into a number by a spreadsheet: format the column as text, and enter the address again"

var (
	// number matches 1.23E+09, 1,23E+09, 1234567890.0, 1,234,567,890 and 123456789000.
	number      = regexp.MustCompile(`^[0-9][0-9.,' \x{a0}\x{202f}]*([eE][-+]?[0-9]+)?$`)
	onlyDigits  = regexp.MustCompile(`^[0-9]+$`)
	hexadecimal = regexp.MustCompile(`^[0-9a-fA-F]+$`)
)

func notAnAddress(text string) error {
	_, notIP := netip.ParseAddr(text)
	shown := input.Clip(text)
	switch {
	case text == "":
		return errors.New("the address is missing")
	case notIP == nil:
		return fmt.Errorf("%q is an IP address, not the address of a device: zerotier-cli info shows its ten digits", shown)
	case onlyDigits.MatchString(text) && len(text) < 2*vl1.AddressLen:
		return fmt.Errorf("address %q has %d of ten digits: a spreadsheet may have turned it into a number and lost leading zeros; "+
			"format the column as text, and enter the address again", shown, len(text))
	case hexadecimal.MatchString(text) && len(text) == 16:
		return fmt.Errorf("%q is the ID of a network, not the address of a device: zerotier-cli info shows its ten digits", shown)
	case hexadecimal.MatchString(text) && !onlyDigits.MatchString(text):
		return fmt.Errorf("address %q has %d digits, not ten", shown, len(text))
	case number.MatchString(text), strings.Trim(text, "#") == "", text == "#NUM!", strings.EqualFold(text, "inf"):
		return fmt.Errorf("address %q %s", shown, wasNumber)
	}
	return fmt.Errorf("%q is not the address of a device: it has ten digits 0-9 and a-f, which zerotier-cli info shows", shown)
}

// CleanName returns a name as [Read] returns it: without blanks around it, with plain spaces, and with composed accents.
func CleanName(name string) string {
	return norm.NFC.String(strings.ReplaceAll(trim(name), "\u00a0", " "))
}

// CleanNote returns a note as [Read] returns it: like a name, and in one line.
func CleanNote(note string) string { return CleanName(strings.Join(strings.Fields(note), " ")) }

func checkName(name string, lossy bool) error {
	if lossy && strings.ContainsRune(name, utf8.RuneError) {
		return fmt.Errorf("name %q is not UTF-8: save the sheet as CSV UTF-8", input.Clip(name))
	}
	if strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("name %q has a line break or a tab", input.Clip(name))
	}
	return nil
}

// parseSharedIPs reads the cell for [Row.SharedIPs].
func parseSharedIPs(cell string) ([]netip.Addr, error) {
	if strings.EqualFold(cell, "none") {
		return []netip.Addr{}, nil
	}
	return appendIPs(nil, cell)
}

// appendIPs reads a list of IP addresses. A prefix length is dropped, because the routes of the network decide it.
func appendIPs(ips []netip.Addr, cell string) ([]netip.Addr, error) {
	if strings.EqualFold(cell, "auto") || strings.EqualFold(cell, "dhcp") {
		return ips, nil
	}
	for word := range strings.FieldsFuncSeq(cell, func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }) {
		ip, err := parseIP(strings.TrimPrefix(word, "'"))
		if err != nil {
			return ips, notAnIP(word, cell)
		}
		if !slices.Contains(ips, ip) {
			ips = append(ips, ip)
		}
		if len(ips) > vl2.MaxAddresses { // now, because the search for duplicates is quadratic
			return nil, fmt.Errorf("it has more than %d IP addresses", vl2.MaxAddresses)
		}
	}
	return ips, nil
}

func parseIP(text string) (netip.Addr, error) {
	if strings.Contains(text, "/") {
		p, err := netip.ParsePrefix(text)
		return p.Addr().Unmap(), err
	}
	ip, err := netip.ParseAddr(text)
	if ip.Zone() != "" {
		return ip, errors.New("it names an interface")
	}
	return ip.Unmap(), err
}

func notAnIP(word, cell string) error {
	// Where the dot separates thousands, 10.147.120.200 is a number.
	if number.MatchString(cell) && len(cell) >= 8 && strings.Count(cell, ".") <= 1 {
		return fmt.Errorf("IP address %q %s", input.Clip(cell), wasNumber)
	}
	return fmt.Errorf("%q is not an IP address, such as 10.20.0.5", input.Clip(word))
}

// Spreadsheets write TRUE and FALSE in the language of their user.
var (
	yesWords = strings.Fields("yes y true t 1 x on ✓ ✔ ja wahr waar oui vrai si sí verdadero vero")
	noWords  = strings.Fields("no n false f 0 off nein falsch nee onwaar non faux falso")
)

// waiting is the word for a device that was neither authorized nor shut out.
const waiting = "waiting"

// accessWords are what other controllers, and people, write in the column "authorized".
var accessWords = map[string]Choice{
	"authorized": Yes, "authorised": Yes, "approved": Yes, "allowed": Yes, "allow": Yes, "enabled": Yes, "granted": Yes,
	"notauthorized": No, "notauthorised": No, "unauthorized": No, "unauthorised": No, "deauthorized": No, "deauthorised": No,
	"denied": No, "deny": No, "rejected": No, "refused": No, "revoked": No, "blocked": No, "disabled": No, "shutout": No,
	waiting: Empty, "pending": Empty,
}

var withoutGaps = strings.NewReplacer(" ", "", "_", "", "-", "")

// parseAccess reads a cell of the column "authorized".
func parseAccess(cell string) (Choice, error) {
	if choice, ok := accessWords[withoutGaps.Replace(strings.ToLower(cell))]; ok {
		return choice, nil
	}
	return parseChoice(columnAuthorized, cell)
}

func parseChoice(c column, cell string) (Choice, error) {
	word := strings.ToLower(cell)
	switch {
	case word == "":
		return Empty, nil
	case slices.Contains(yesWords, word):
		return Yes, nil
	case slices.Contains(noWords, word):
		return No, nil
	}
	return Empty, fmt.Errorf("%q in the column %s is not yes or no", input.Clip(cell), written[c])
}

package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode"
)

// accountPrefix begins the name of a person who has no verified address. The case matters in the subject that follows.
const accountPrefix = "id:"

const nameQuotes = "\"'`‘’‚“”„«»"

// ParsePerson returns the name under which a person is stored: the e-mail address in a text, or else the text itself, in lower case. It
// refuses a text with several addresses. The result is "" for an empty text.
func ParsePerson(text string) (string, error) {
	switch names := PeopleIn(text); len(names) {
	case 0:
		return "", nil
	case 1:
		return names[0], nil
	default:
		why := fmt.Sprintf("the text has %d addresses (%s), but it must name one person", len(names), strings.Join(names, ", "))
		return "", &Error{Status: http.StatusBadRequest, Why: why, Hint: "give one address; for a shared device, use a tag"}
	}
}

// PeopleIn returns the people whom a text names, as [ParsePerson] writes them. Earlier releases have stored owners as they were pasted, so
// a stored owner can name several.
func PeopleIn(text string) []string {
	if isStoredAddress(text) { // a search reads the owners of all devices
		return []string{text}
	}
	isInvisible := func(c rune) bool { return unicode.IsSpace(c) || unicode.Is(unicode.Cf, c) }
	text = strings.TrimFunc(text, isInvisible)
	if strings.HasPrefix(text, accountPrefix) {
		return []string{text}
	}
	text = strings.Join(strings.Fields(strings.ToLower(text)), " ")
	if addresses := mailAddressesIn(text); len(addresses) > 0 {
		return addresses
	}
	if name := strings.Trim(text, nameQuotes+" "); name != "" {
		return []string{name}
	}
	if text != "" {
		return []string{text}
	}
	return nil
}

// isStoredAddress reports whether a text is certainly one address in its stored form.
func isStoredAddress(text string) bool {
	isPlain := func(part string) bool {
		return part != "" && strings.Trim(part, "abcdefghijklmnopqrstuvwxyz0123456789._+-") == ""
	}
	user, domain, _ := strings.Cut(text, "@")
	return isPlain(user) && isPlain(domain) && !strings.HasPrefix(text, ".") && !strings.HasSuffix(text, ".")
}

// mailAddressesIn is more lenient than net/mail, which refuses what people paste from chats, links and spreadsheets.
func mailAddressesIn(text string) (addresses []string) {
	if closed := strings.NewReplacer(" @ ", "@", " @", "@", "@ ", "@").Replace(text); !strings.Contains(closed, " ") {
		text = closed
	}
	separates := func(c rune) bool {
		return strings.ContainsRune(` ,;:<>()[]"“”„«»`, c) || unicode.Is(unicode.Cf, c)
	}
	for word := range strings.FieldsFuncSeq(text, separates) {
		if user, rest, isAddress := strings.Cut(word, "@"); isAddress {
			rest, _, _ = strings.Cut(rest, "?") // the subject of a mailto link
			word = user + "@" + rest
		}
		parts := []string{word}
		if strings.Count(word, "@") > 1 {
			parts = strings.FieldsFunc(word, func(c rune) bool { return strings.ContainsRune("/|&", c) })
		}
		for _, part := range parts {
			address := strings.Trim(part, nameQuotes+".")
			if user, domain, _ := strings.Cut(address, "@"); user != "" && domain != "" && !slices.Contains(addresses, address) {
				addresses = append(addresses, address)
			}
		}
	}
	return addresses
}

// Package input reads what people write: text files as editors, shells and spreadsheets save them, and the words, passphrases
// and addresses in them.
//
// It accepts byte order marks, UTF-16, line ends of all systems, quotes and line breaks around or within a key, and commas at the
// end of a JSON list. Ambiguous input is refused with both readings. Errors never quote the text, which may be a secret;
// those of [AddrPort] do. Functions keep no state and may be called from any goroutine.
package input

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// ErrText is wrapped by every error about the encoding of a text.
var ErrText = errors.New("not readable as text")

// Hint is the hint for [ErrText].
const Hint = "open the file in an editor and save it as UTF-8"

// Text returns the text of a file as UTF-8 with line feeds, without byte order marks. It reads UTF-8 and UTF-16.
func Text(b []byte) (string, error) {
	s, err := decode(b)
	if err != nil {
		return "", err
	}
	if !utf8.ValidString(s) {
		return "", fmt.Errorf("%w: it is not UTF-8 or UTF-16", ErrText)
	}
	if strings.ContainsFunc(s, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }) {
		return "", fmt.Errorf("%w: it holds binary data", ErrText)
	}
	return strings.NewReplacer("\ufeff", "", "\r\n", "\n", "\r", "\n").Replace(s), nil
}

func decode(b []byte) (string, error) {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(b, []byte{0xff, 0xfe}), len(b) > 1 && b[0] != 0 && b[1] == 0: // with or without a byte order mark
		order = binary.LittleEndian
	case bytes.HasPrefix(b, []byte{0xfe, 0xff}), len(b) > 1 && b[0] == 0 && b[1] != 0:
		order = binary.BigEndian
	default:
		return string(b), nil
	}
	if len(b)%2 != 0 {
		return "", fmt.Errorf("%w: it begins as UTF-16 and continues in another encoding, or is truncated", ErrText)
	}
	units := make([]uint16, len(b)/2)
	for i := range units {
		units[i] = order.Uint16(b[2*i:])
	}
	return string(utf16.Decode(units)), nil
}

// Word returns the one word that a file holds, such as an identity, a key or a token. Quotes around it, blanks, line breaks and
// invisible characters are removed.
func Word(b []byte) (string, error) {
	s, err := Text(b)
	if err != nil {
		return "", err
	}
	return unquote(strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, s)), nil
}

// Line returns the first line of a file that is not empty, without blanks and quotes around it.
func Line(b []byte) (string, error) {
	s, err := Text(b)
	if err != nil {
		return "", err
	}
	line, _, _ := strings.Cut(strings.TrimSpace(s), "\n")
	return unquote(strings.TrimSpace(line)), nil
}

// unquote removes one pair of quotes around s.
func unquote(s string) string {
	for _, pair := range []string{`""`, "''", "``", "“”", "„“", "‘’", "«»"} {
		_, size := utf8.DecodeRuneInString(pair)
		if rest, ok := strings.CutPrefix(s, pair[:size]); ok {
			if inner, ok := strings.CutSuffix(rest, pair[size:]); ok && !strings.Contains(inner, pair[size:]) {
				return strings.TrimSpace(inner)
			}
		}
	}
	return s
}

// Bytes returns the binary content of a file that is raw, base64 or hexadecimal.
func Bytes(b []byte) []byte {
	word, err := Word(b)
	if err != nil || word == "" {
		return b
	}
	if raw, err := hex.DecodeString(word); err == nil {
		return raw
	}
	for _, e := range []*base64.Encoding{base64.RawStdEncoding, base64.RawURLEncoding} {
		if raw, err := e.DecodeString(strings.TrimRight(word, "=")); err == nil {
			return raw
		}
	}
	return b
}

// JSON decodes a text of JSON into v. A comma after the last element of a list or object is accepted.
func JSON(b []byte, v any) error {
	s, err := Text(b)
	if err != nil {
		return err
	}
	s = withoutLastCommas(s)
	err = json.Unmarshal([]byte(s), v)
	if e, ok := errors.AsType[*json.SyntaxError](err); ok && int(e.Offset) <= len(s) {
		return fmt.Errorf("line %d: %w", 1+strings.Count(s[:e.Offset], "\n"), err)
	}
	return err
}

func withoutLastCommas(s string) string {
	b := []byte(s)
	comma, before := -1, byte('[') // position of a comma that nothing follows yet, and the last character that is not blank
	for i := 0; i < len(b); i++ {
		c := b[i]
		switch c {
		case ' ', '\t', '\n':
			continue
		case ',':
			if comma = -1; !strings.ContainsRune("[{,:", rune(before)) {
				comma = i
			}
		case '}', ']':
			if comma >= 0 {
				b[comma] = ' '
			}
			comma = -1
		default:
			comma = -1
		}
		if before = c; c == '"' {
			for i++; i < len(b) && b[i] != '"'; i++ {
				if b[i] == '\\' {
					i++
				}
			}
		}
	}
	return string(b)
}

// Clip shortens text of unknown origin for an error.
func Clip(s string) string {
	const most = 96
	if len(s) > most {
		return s[:most] + "…"
	}
	return s
}

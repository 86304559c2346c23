package input

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// IsControl reports whether a character can move, hide or reorder text on a screen: a control character such as ESC or a line feed, a
// bidirectional control such as U+202E, or a line or paragraph separator. Joiners are not controls, because Persian and emoji need them.
func IsControl(r rune) bool {
	return unicode.IsControl(r) || r > unicode.MaxLatin1 && unicode.In(r, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// isLayout reports whether text begins with a tab or a line break. A carriage return alone is neither: it lets a text overwrite itself.
func isLayout(text string) bool {
	return text[0] == '\t' || text[0] == '\n' || strings.HasPrefix(text, "\r\n")
}

// FirstControl returns the position of the first character for which [IsControl] is true, or -1. With multiline, it skips tabs and line
// breaks.
func FirstControl(text string, multiline bool) int {
	for i, r := range text {
		if IsControl(r) && !(multiline && isLayout(text[i:])) {
			return i
		}
	}
	return -1
}

// Escape replaces control characters by texts such as \u001b, and invalid UTF-8 by U+FFFD. With multiline, tabs and line breaks stay.
// Strings in JSON keep their value, because JSON has the same notation.
func Escape(text string, multiline bool) string {
	text = strings.ToValidUTF8(text, string(utf8.RuneError))
	var escaped strings.Builder
	for {
		at := FirstControl(text, multiline)
		if at < 0 && escaped.Len() == 0 {
			return text
		}
		if at < 0 {
			return escaped.String() + text
		}
		r, size := utf8.DecodeRuneInString(text[at:])
		fmt.Fprintf(&escaped, `%s\u%04x`, text[:at], r)
		text = text[at+size:]
	}
}

// ReplaceControls replaces each control character by a space. With multiline, tabs and line breaks stay.
func ReplaceControls(text string, multiline bool) string {
	var replaced strings.Builder
	for i, r := range text {
		if IsControl(r) && !(multiline && isLayout(text[i:])) {
			r = ' '
		}
		replaced.WriteRune(r)
	}
	return replaced.String()
}

package policy

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode"

	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/vl2/rules"
)

// token is a word, a comma or a semicolon.
type token struct {
	rules.Place
	text    string // without quotes
	quoted  bool   // all of it was in quotes
	literal bool   // all of it, or the part after "=", was in quotes
}

// word returns the token as keywords are compared. It is empty for a literal, which is never a keyword.
func (t *token) word() string {
	if t.literal {
		return ""
	}
	return strings.ReplaceAll(strings.ToLower(t.text), "’", "'")
}

func (t *token) is(words ...string) bool { return slices.Contains(words, t.word()) }

// String returns the token in quotes, for a message.
func (t *token) String() string { return fmt.Sprintf("%q", input.Clip(t.text)) }

func errorAt(place rules.Place, format string, args ...any) error {
	return &rules.Error{Place: place, Text: fmt.Sprintf(format, args...)}
}

// line is a line of a text, without its comment.
type line struct {
	text   string
	tokens []token
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// linesOf yields the lines that have more than a comment.
func linesOf(text string) iter.Seq2[*line, error] {
	return func(yield func(*line, error) bool) {
		for i, text := range strings.Split(lineEnds.Replace(text), "\n") {
			l, err := splitLine(i+1, []rune(text))
			if (err != nil || len(l.tokens) > 0) && !yield(l, err) {
				return
			}
		}
	}
}

func isQuote(c rune) bool { return strings.ContainsRune(`"“”„`, c) }

func endsWord(c rune) bool { return unicode.IsSpace(c) || c == ',' || c == ';' }

func splitLine(number int, text []rune) (*line, error) {
	l, at := new(line), 0
	for at < len(text) {
		t := token{Line: number, Column: at + 1}
		beforeDigit := at+1 < len(text) && unicode.IsDigit(text[at+1]) // as in the name "pc #2"
		switch c := text[at]; {
		case unicode.IsSpace(c):
			at++
			continue
		case c == '#' && (len(l.tokens) == 0 || unicode.IsSpace(text[at-1]) && !beforeDigit):
			text = text[:at]
			continue
		case c == ',' || c == ';':
			t.text = string(c)
			at++
		default:
			length, err := t.readWord(text[at:])
			if err != nil {
				return nil, err
			}
			at += length
		}
		l.tokens = append(l.tokens, t)
	}
	l.text = singleSpaced(string(text))
	l.dropFullStop()
	return l, nil
}

// readWord fills in the token from the start of a text, and returns how many characters it has taken.
func (t *token) readWord(text []rune) (length int, err error) {
	for length < len(text) && !endsWord(text[length]) && !isQuote(text[length]) {
		length++
	}
	t.text = string(text[:length])
	if length == len(text) || !isQuote(text[length]) {
		return length, nil
	}
	inside := text[length+1:]
	end := slices.IndexFunc(inside, isQuote)
	switch {
	case end < 0:
		return 0, errorAt(t.Place, "the closing quote is missing")
	case length > 0 && text[length-1] != '=':
		return 0, errorAt(t.Place, `a quote stands inside a word: put the whole name in quotes, `+
			`as in "pc 2" or group="Research and Development"`)
	case strings.TrimSpace(string(inside[:end])) == "":
		return 0, errorAt(t.Place, "a name is missing between the quotes")
	}
	t.text += string(inside[:end])
	t.quoted, t.literal = length == 0, true
	return length + end + 2, nil
}

func (l *line) dropFullStop() {
	if len(l.tokens) == 0 {
		return
	}
	last := &l.tokens[len(l.tokens)-1]
	if last.literal {
		return
	}
	last.text = strings.TrimSuffix(last.text, ".")
	if last.text == "" {
		l.tokens = l.tokens[:len(l.tokens)-1]
	}
}

// index returns the place of the first token that is one of some keywords, or -1.
func index(tokens []token, words ...string) int {
	return slices.IndexFunc(tokens, func(t token) bool { return t.is(words...) })
}

func joinTokens(tokens []token) string {
	texts := make([]string, len(tokens))
	for i := range tokens {
		texts[i] = tokens[i].text
	}
	return strings.Join(texts, " ")
}

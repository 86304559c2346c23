package limits

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math"
	"math/bits"
	"strings"

	"github.com/rootd/rootd/transport/input"
)

// maxStoredText is the size of a log entry, so no release has stored a longer text. [Shape.Read] leaves shorter texts to [Shape.Check],
// which knows whether they are stored.
const maxStoredText = 128 << 10

// Read returns the JSON that r has. It stops with an [*Error] at the first list or text that is too large, or required field that is
// missing. Decoding can take a hundred times the size of the JSON, while this takes only the bytes that were read.
//
// Read does not check the syntax: the decoder does, before it allocates anything. It follows all that [input.JSON] accepts.
func (s *Shape) Read(r io.Reader) ([]byte, error) {
	in := &scanner{r: r}
	if in.beginsAsUTF16() {
		return s.readUTF16(in)
	}
	if err := in.value(s, in.token()); err != nil && in.failure() == nil {
		return nil, err
	}
	return in.all()
}

func (s *Shape) readUTF16(in *scanner) ([]byte, error) {
	all, err := in.all()
	if err != nil {
		return nil, err
	}
	text, err := input.Text(all)
	if err != nil {
		return nil, err
	}
	return s.Read(strings.NewReader(text))
}

// scanner reads JSON byte by byte, and keeps what it has read.
type scanner struct {
	r      io.Reader
	err    error    // of r
	chunks [][]byte // all that was read; one growing buffer would take several times as much
	chunk  []byte   // the last of them
	at     int      // in chunk
}

// end stands for the end of the input.
const end = -1

func (in *scanner) next() int {
	if in.at == len(in.chunk) && !in.fill() {
		return end
	}
	in.at++
	return int(in.chunk[in.at-1])
}

// fill reads the next chunk, and reports whether there is one.
func (in *scanner) fill() bool {
	const smallest, largest = 512, 256 << 10
	if in.err != nil {
		return false
	}
	chunk, n := make([]byte, min(max(2*len(in.chunk), smallest), largest)), 0
	for n < len(chunk) && in.err == nil {
		var more int
		more, in.err = in.r.Read(chunk[n:])
		n += more
	}
	in.chunk, in.at = chunk[:n], 0
	in.chunks = append(in.chunks, in.chunk)
	return n > 0
}

func (in *scanner) failure() error {
	if errors.Is(in.err, io.EOF) {
		return nil
	}
	return in.err
}

// all reads to the end, and returns the whole input.
func (in *scanner) all() ([]byte, error) {
	for in.err == nil {
		in.fill()
	}
	if err := in.failure(); err != nil {
		return nil, err
	}
	return bytes.Join(in.chunks, nil), nil
}

func (in *scanner) beginsAsUTF16() bool {
	in.fill()
	return len(in.chunk) > 1 && (in.chunk[0] >= 0xfe || in.chunk[0] == 0 || in.chunk[1] == 0)
}

// token returns the first byte of the next value, key or closing bracket. It skips separators, white space and byte order marks.
func (in *scanner) token() int {
	for {
		if c := in.next(); c == end || c > ' ' && c < 0x80 && c != ',' && c != ':' {
			return c
		}
	}
}

func closes(c int) bool { return c == ']' || c == '}' || c == end }

// value reads the value whose first byte was read.
func (in *scanner) value(s *Shape, first int) *Error {
	switch {
	case first == '[' && s.Kind == List:
		return in.list(s)
	case first == '{' && s.Kind == Object:
		return in.object(s)
	case !in.skip(first, s.ceiling()):
		return s.tooLarge()
	}
	return nil
}

// ceiling returns the size in bytes beyond which a value is refused without decoding it.
func (s *Shape) ceiling() int {
	switch s.Kind {
	case JSON:
		return s.Max
	case Text, Parsed:
		return max(s.Max, maxStoredText)
	case Binary:
		return max(2*s.Max, maxStoredText) // with room for base64
	}
	return math.MaxInt32 / 2 // more than any body
}

func (in *scanner) list(s *Shape) *Error {
	for i := 0; ; i++ {
		first := in.token()
		if closes(first) {
			return nil
		}
		if i == s.Max {
			return s.tooLarge()
		}
		err := in.value(s.Elem, first)
		if err == nil && first != '{' { // null decodes as an empty object
			err = s.Elem.missing(0)
		}
		if err != nil {
			return err.inEntry(i)
		}
	}
}

// unknown is the shape of a field that the decoder ignores.
var unknown = Field{Shape: &Shape{}}

func (in *scanner) object(s *Shape) *Error {
	var present uint64 // bit i stands for s.Fields[i]
	for {
		switch c := in.token(); {
		case c == end:
			return nil
		case closes(c):
			return s.missing(present)
		case c != '"':
			continue
		}
		field := &unknown
		if i := s.fieldIndex(in.readKey()); i >= 0 {
			field = &s.Fields[i]
			present |= 1 << i
		}
		if err := in.value(field.Shape, in.token()); err != nil {
			return err.inField(field.Name)
		}
	}
}

// fieldIndex matches a key as package json does, ignoring case. It returns -1 for an unknown key.
func (s *Shape) fieldIndex(key []byte) int {
	for i := range s.Fields {
		if bytes.EqualFold([]byte(s.Fields[i].Name), key) {
			return i
		}
	}
	return -1
}

// missing reports the first required field that is not present.
func (s *Shape) missing(present uint64) *Error {
	absent := s.required &^ present
	if absent == 0 {
		return nil
	}
	return &Error{Field: s.Fields[bits.TrailingZeros64(absent)].Name, Problem: "is missing", Hint: "add it"}
}

// plainString is the fast path for a string whose opening quote was read. It reads the string only if that is in the current chunk, is
// ASCII, and has no escape.
func (in *scanner) plainString() (text []byte, ok bool) {
	rest := in.chunk[in.at:]
	for i, c := range rest {
		if c == '"' {
			in.at += i + 1
			return rest[:i], true
		}
		if c == '\\' || c >= 0x80 {
			break
		}
	}
	return nil, false
}

// readKey reads a string whose opening quote was read.
func (in *scanner) readKey() []byte {
	if key, ok := in.plainString(); ok {
		return key
	}
	var raw []byte
	for c := in.next(); c != '"' && c != end; c = in.next() {
		raw = append(raw, byte(c))
		if c == '\\' {
			raw = append(raw, byte(in.escaped()))
		}
	}
	var key string
	quoted := `"` + strings.ReplaceAll(string(raw), "\ufeff", "") + `"`
	_ = json.Unmarshal([]byte(quoted), &key) // the decoder reports a malformed key
	return []byte(key)
}

// skip reads the value whose first byte was read. It stops and returns false when the value has more than most bytes.
func (in *scanner) skip(first, most int) bool {
	if first == '"' {
		return in.skipString(most) >= 0
	}
	if first != '[' && first != '{' {
		in.skipLiteral(first)
		return true
	}
	for depth, left := 1, most-1; depth > 0; left-- {
		switch c := in.next(); {
		case left <= 0:
			return false
		case c == end:
			return true
		case c == '"':
			left = in.skipString(left - 1)
		case c == '[' || c == '{':
			depth++
		case closes(c):
			depth--
		case c <= ' ':
			left++ // white space does not count
		}
	}
	return true
}

// escaped returns the byte after a backslash. It skips a byte order mark, because [input.JSON] removes those everywhere.
func (in *scanner) escaped() int {
	for {
		if c := in.next(); c < 0x80 {
			return c
		}
	}
}

// skipLiteral reads a number, a boolean or null. It leaves the byte after it unread.
func (in *scanner) skipLiteral(c int) {
	for c != ',' && !closes(c) {
		c = in.next()
	}
	if c != end {
		in.at--
	}
}

// skipString reads a string whose opening quote was read. It returns how many of the bytes are left, and stops when that is negative.
// An escape counts as one byte, so the result is never too small.
func (in *scanner) skipString(left int) int {
	if text, ok := in.plainString(); ok {
		return left - len(text)
	}
	for ; left >= 0; left-- {
		switch in.next() {
		case '"', end:
			return left
		case '\\':
			if in.escaped() == 'u' {
				left += len("0000")
			}
		}
	}
	return left
}

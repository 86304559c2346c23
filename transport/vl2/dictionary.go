package vl2

import (
	"bytes"
	"encoding/hex"
	"strconv"

	"github.com/rootd/rootd/transport/vl1"
)

// Dictionary is a list of key=value lines, joined by line feeds. A zero byte ends it. If a key appears twice, the first one counts.
//
// In a value, zero bytes, line ends, equals signs and backslashes are written as a backslash and a letter; every other byte
// stands for itself.
type Dictionary []byte

// AppendBytes appends an entry whose value may hold any bytes.
func (d Dictionary) AppendBytes(key string, value []byte) Dictionary {
	d = d.begin(key)
	plain := 0 // start of the bytes that need no escaping
	for i, c := range value {
		if special[c] {
			d = appendEscaped(append(d, value[plain:i]...), c)
			plain = i + 1
		}
	}
	return append(d, value[plain:]...)
}

// special are the bytes that are escaped.
var special = [256]bool{0: true, '\n': true, '\r': true, '=': true, '\\': true}

// AppendText appends a text.
func (d Dictionary) AppendText(key, value string) Dictionary {
	d = d.begin(key)
	for i := range len(value) {
		d = appendEscaped(d, value[i])
	}
	return d
}

// AppendUint appends a number as 16 hexadecimal digits.
func (d Dictionary) AppendUint(key string, value uint64) Dictionary {
	const digits = "0123456789abcdef"
	d = d.begin(key)
	for shift := 60; shift >= 0; shift -= 4 {
		d = append(d, digits[value>>shift&15])
	}
	return d
}

// AppendBool appends 1 or 0.
func (d Dictionary) AppendBool(key string, value bool) Dictionary {
	if value {
		return append(d.begin(key), '1')
	}
	return append(d.begin(key), '0')
}

// AppendAddress appends the ten digits of an address.
func (d Dictionary) AppendAddress(key string, a vl1.Address) Dictionary {
	var b [vl1.AddressLen]byte
	a.Put(b[:])
	return hex.AppendEncode(d.begin(key), b[:])
}

func (d Dictionary) begin(key string) Dictionary {
	if len(d) > 0 {
		d = append(d, '\n')
	}
	return append(append(d, key...), '=')
}

func appendEscaped(d []byte, c byte) []byte {
	switch c {
	case 0:
		return append(d, '\\', '0')
	case '\n':
		return append(d, '\\', 'n')
	case '\r':
		return append(d, '\\', 'r')
	case '=':
		return append(d, '\\', 'e')
	case '\\':
		return append(d, '\\', '\\')
	}
	return append(d, c)
}

// raw returns the value of a key, still escaped.
func (d Dictionary) raw(key string) ([]byte, bool) {
	rest := []byte(d)
	if i := bytes.IndexByte(rest, 0); i >= 0 {
		rest = rest[:i]
	}
	for len(rest) > 0 {
		end := 0
		for end < len(rest) && rest[end] != '\n' && rest[end] != '\r' {
			end++
		}
		line := rest[:end]
		rest = rest[min(end+1, len(rest)):]
		if k, v, ok := bytes.Cut(line, []byte{'='}); ok && string(k) == key {
			return v, true
		}
	}
	return nil, false
}

// Bytes returns a copy of the value of a key, and whether the key exists.
func (d Dictionary) Bytes(key string) ([]byte, bool) {
	raw, ok := d.raw(key)
	if !ok {
		return nil, false
	}
	out := make([]byte, 0, len(raw))
	for i := 0; i < len(raw); i++ {
		c := raw[i]
		if c != '\\' {
			out = append(out, c)
			continue
		}
		if i++; i == len(raw) {
			break
		}
		switch raw[i] {
		case '0':
			c = 0
		case 'n':
			c = '\n'
		case 'r':
			c = '\r'
		case 'e':
			c = '='
		default:
			c = raw[i]
		}
		out = append(out, c)
	}
	return out, true
}

// Text returns the value of a key, "" if it is missing.
func (d Dictionary) Text(key string) string {
	b, _ := d.Bytes(key)
	return string(b)
}

// Uint parses a hexadecimal number up to the first other character, and returns 0 if there are no digits. Clients parse numbers as C does, so
// white space, a sign and 0x may come first.
func (d Dictionary) Uint(key string) uint64 {
	b, _ := d.raw(key)
	if bytes.IndexByte(b, '\\') >= 0 {
		b, _ = d.Bytes(key)
	}
	b = bytes.TrimLeft(b, " \t\v\f")
	b, negative := bytes.CutPrefix(b, []byte("-"))
	b = bytes.TrimPrefix(b, []byte("0x"))
	n := 0
	for n < len(b) && isHex(b[n]) {
		n++
	}
	v, _ := strconv.ParseUint(string(b[:n]), 16, 64) // out of range: the largest number
	if negative {
		return -v
	}
	return v
}

func isHex(c byte) bool {
	return c >= '0' && c <= '9' || c >= 'a' && c <= 'f' || c >= 'A' && c <= 'F'
}

// Bool reports whether the value of a key begins with 1, t or T.
func (d Dictionary) Bool(key string) bool {
	b, _ := d.Bytes(key)
	return len(b) > 0 && (b[0] == '1' || b[0] == 't' || b[0] == 'T')
}

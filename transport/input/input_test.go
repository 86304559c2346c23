package input_test

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/rootd/rootd/transport/input"
)

// saved returns a text in the encodings in which editors and shells save it, by the name of the encoding.
func saved(s string) map[string][]byte {
	wide := func(s string, order binary.AppendByteOrder, mark bool) (b []byte) {
		if mark {
			s = "\ufeff" + s
		}
		for _, u := range utf16.Encode([]rune(s)) {
			b = order.AppendUint16(b, u)
		}
		return b
	}
	crlf := strings.ReplaceAll(s, "\n", "\r\n")
	return map[string][]byte{
		"as it is":                []byte(s),
		"Notepad":                 []byte("\ufeff" + crlf),
		"Windows":                 []byte(crlf),
		"old Mac":                 []byte(strings.ReplaceAll(s, "\n", "\r")),
		"PowerShell":              wide(crlf, binary.LittleEndian, true),
		"UTF-16, big endian":      wide(crlf, binary.BigEndian, true),
		"UTF-16 without a mark":   wide(s, binary.LittleEndian, false),
		"the same, big endian":    wide(s, binary.BigEndian, false),
		"two files with BOM each": []byte("\ufeff" + s[:len(s)/2] + "\ufeff" + s[len(s)/2:]),
	}
}

func TestText(t *testing.T) {
	const text = "a = \"é\"\n\nb = 2\n"
	for form, b := range saved(text) {
		if got, err := input.Text(b); err != nil || got != text {
			t.Errorf("%s: %q, %v", form, got, err)
		}
	}
	for name, b := range map[string]string{
		"Latin-1":            "caf\xe9",
		"mixed":              "\xff\xfea\x00b\x00cde",
		"binary":             "\x01\x02",
		"binary of zeros":    "\x00\x00\x00\x00",
		"UTF-8 then UTF-16":  "abc\na\x00b\x00",
		"half a wide letter": "\xff\xfe\x00\xd8\x00",
	} {
		if got, err := input.Text([]byte(b)); !errors.Is(err, input.ErrText) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestWord(t *testing.T) {
	const word = "89abcdef01:0:0123"
	for _, written := range []string{word, word + "\n", "\n\n" + word, `"` + word + `"`, "'" + word + "'\n", "89abcdef01:0:\n  01\u200b23\n", " \u00a0" + word} {
		for form, b := range saved(written) {
			if got, err := input.Word(b); err != nil || got != word {
				t.Errorf("%q, %s: %q, %v", written, form, got, err)
			}
		}
	}
}

func TestLine(t *testing.T) {
	for written, want := range map[string]string{
		"correct horse battery staple":             "correct horse battery staple",
		"\n  correct horse  \nnote: for backups\n": "correct horse",
		"\"correct horse\"\n":                      "correct horse",
		"“correct horse”":                          "correct horse",
		`"a" or "b"`:                               `"a" or "b"`,
		`it's`:                                     `it's`,
		`"`:                                        `"`,
		"":                                         "",
	} {
		if got, err := input.Line([]byte(written)); err != nil || got != want {
			t.Errorf("%q: %q, %v", written, got, err)
		}
	}
}

func TestBytes(t *testing.T) {
	raw := []byte("\x01\x00\x00\x00\x00\x08\xea\xc9\x0a\xff\xfe")
	texts := []string{hex.EncodeToString(raw), strings.ToUpper(hex.EncodeToString(raw)), base64.StdEncoding.EncodeToString(raw), `"` + base64.URLEncoding.EncodeToString(raw) + `"`}
	for _, text := range texts {
		for form, b := range saved(text[:8] + "\n" + text[8:] + "\n") {
			if got := input.Bytes(b); !bytes.Equal(got, raw) {
				t.Errorf("%q, %s: %x", text, form, got)
			}
		}
	}
	for _, b := range []string{string(raw), "", "<html>", "\x7fmoon"} {
		if got := input.Bytes([]byte(b)); string(got) != b {
			t.Errorf("%q became %x", b, got)
		}
	}
}

func TestJSON(t *testing.T) {
	var got struct {
		A []int
		B string
	}
	for form, b := range saved("{\"a\": [1, 2,\n ],\n \"b\": \",]\\\",}\",\n}\n") {
		got.A, got.B = nil, ""
		if err := input.JSON(b, &got); err != nil || len(got.A) != 2 || got.B != `,]",}` {
			t.Errorf("%s: %+v, %v", form, got, err)
		}
	}
	for _, bad := range []string{"[,]", "[1,,]", "{,}", `{"a":,}`, ",", "[1,"} {
		if err := input.JSON([]byte(bad), new(any)); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
	if err := input.JSON([]byte("{\n\"a\": 1\n\"b\": 2}"), &got); err == nil || !strings.Contains(err.Error(), "line 3") {
		t.Errorf("a missing comma: %v", err)
	}
}

func FuzzJSON(f *testing.F) {
	f.Add(`{"a":[1,2,],"b":",]\"",}`)
	f.Fuzz(func(t *testing.T, s string) {
		var want, got any
		if json.Unmarshal([]byte(s), &want) != nil || strings.ContainsAny(s, "\ufeff\r\x00") {
			_ = input.JSON([]byte(s), &got)
			return
		}
		if err := input.JSON([]byte(s), &got); err != nil && !errors.Is(err, input.ErrText) {
			t.Fatalf("valid JSON is refused: %v", err)
		} else if a, _ := json.Marshal(want); err == nil {
			if b, _ := json.Marshal(got); !bytes.Equal(a, b) {
				t.Fatalf("%s became %s", a, b)
			}
		}
	})
}

func TestAddrPort(t *testing.T) {
	for s, want := range map[string]string{
		"203.0.113.5:9993":             "203.0.113.5:9993",
		" 203.0.113.5/9993 ":           "203.0.113.5:9993",
		"[2001:db8::5]:443":            "[2001:db8::5]:443",
		"2001:db8::5/443":              "[2001:db8::5]:443",
		"[::ffff:203.0.113.5]:1":       "203.0.113.5:1",
		"2001:db8:0:0:0:0:0:1:9993":    "[2001:db8::1]:9993", // nine groups: the last one is the port
		"2001:db8::1:9993":             "two ways: write [2001:db8::1]:9993 if its last part is the port, [2001:db8::1:9993]:9993 if it is not",
		"::1:443":                      "write [::1]:443 if its last part is the port, [::1:443]:9993",
		"2001:db8::1:beef":             "has no port: write [2001:db8::1:beef]:9993",
		"2001:db8::5":                  "has no port: write [2001:db8::5]:9993",
		"[2001:db8::5]":                "has no port: write [2001:db8::5]:9993",
		"203.0.113.5":                  "has no port: write 203.0.113.5:9993",
		"[fe80::1%eth0]:1":             "names an interface",
		"root.example.net:9993":        "is not an IP address with a port",
		"":                             "is not an IP address with a port",
		":":                            "is not an IP address with a port",
		"203.0.113.5:99999":            "is not an IP address with a port",
		"2001:db8:0:0:0:0:0:1:2:9993 ": "is not an IP address with a port",
	} {
		got, err := input.AddrPort(s, 9993)
		if err != nil && !strings.Contains(err.Error(), want) || err == nil && got.String() != want {
			t.Errorf("%q: %v, %v, expected %s", s, got, err, want)
		}
	}
}

package limits

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/rootd/rootd/transport/input"
)

type request struct {
	Name    string          `json:"name" limit:"5"`
	Text    string          `json:"text" limit:"lines"`
	Items   []item          `json:"items" limit:"2"`
	Server  netip.AddrPort  `json:"server"`
	Extra   json.RawMessage `json:"extra" limit:"20"`
	Numbers []int           `json:"ks" limit:"2"`
}

type item struct {
	ID    int      `json:"id" limit:"required"`
	Words []string `json:"words" limit:"2,each=3"`
}

var requestShape = Of(reflect.TypeFor[request]())

const tooManyNumbers = "ks has too many entries: at most 2"

// readCases are refused, or not, before decoding.
var readCases = map[string]string{
	`{"items": [{"id": 1, "words": ["a", "b"]}, {"id": 2},], "unknown": [[1, 2, 3], "]"]}`: "",

	`{"name": "[1,2,\"3]", "ks": [1, 2]}`:           "",
	`{"extra": { "a" :           "0123456789" }}`:   "",
	`{"extra": {"a": "01234567890123456789"}}`:      "extra is too long: at most 20 bytes",
	`{"items": [{"id": 1, "words": ["", "", ""]}]}`: "items[0].words has too many entries: at most 2",
	`{"items": [{"id": 1}, {}]}`:                    "items[1].id is missing",

	// All spellings that the decoder accepts.
	`{"ks": [1, 2, 3]}`:                           tooManyNumbers,
	`{"KS": [1, 2, 3]}`:                           tooManyNumbers,
	`{"\u006bs": [1, 2, 3]}`:                      tooManyNumbers,
	"{\"\u212as\": [1, 2, 3]}":                    tooManyNumbers,
	"\ufeff{\"k\ufeffs\":\ufeff[1, 2, 3]}":        tooManyNumbers,
	"{\"name\": \"\\\ufeff\"\", \"ks\": [1,2,3]}": tooManyNumbers,

	"\xff\xfe" + strings.Join(strings.Split(`{"ks":[1,2,3]}`, ""), "\x00") + "\x00": tooManyNumbers,
}

func TestRead(t *testing.T) {
	for text, want := range readCases {
		got, err := requestShape.Read(iotest.OneByteReader(strings.NewReader(text)))
		if want == "" && (err != nil || string(got) != text) || want != "" && (err == nil || err.Error() != want) {
			t.Errorf("%q: got %q, %v; want the error %q", text, got, err, want)
		}
	}
}

func TestReadReportsABrokenConnection(t *testing.T) {
	broken := io.MultiReader(strings.NewReader(`{"items": [`), iotest.ErrReader(io.ErrUnexpectedEOF))
	if _, err := requestShape.Read(broken); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}

func TestCheck(t *testing.T) {
	for _, c := range []struct {
		request request
		want    string
	}{
		{request{Name: "12345", Text: "a\tb\r\nc\n👩\u200d💻 می\u200cروم", Extra: []byte(`{"a":"b\nc"}`)}, ""},
		{request{Name: "123456"}, "name is too long: at most 5 bytes"},
		{request{Name: "a\nb"}, "name has the control character U+000A"},
		{request{Name: "\xff"}, "name is not UTF-8"},
		{request{Text: "a\nb\u2066"}, "text has the control character U+2066 in line 2"},
		{request{Items: []item{{}, {Words: []string{"four"}}}}, "items[1].words[0] is too long: at most 3 bytes"},
		{request{Server: netip.MustParseAddrPort("[fe80::1%\x1b]:53")}, "server has the control character U+001B"},
		{request{Extra: []byte(`{"\u001b":1}`)}, "extra has the control character U+001B in line 1"},
	} {
		got := ""
		if err := requestShape.Check(&c.request, nil); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%+v: got %q, want %q", c.request, got, c.want)
		}
	}
}

// FuzzRead compares the scanner with the decoder: no list that is too long passes, and a valid request passes in its usual form.
func FuzzRead(f *testing.F) {
	for text := range readCases {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		_, refusal := requestShape.Read(bytes.NewReader(text))
		var q request
		if input.JSON(text, &q) != nil {
			return
		}
		fault := requestShape.Check(&q, nil)
		if refusal == nil && fault != nil && strings.Contains(fault.Problem, "entries") {
			t.Errorf("%q was decoded, although %v", text, fault)
		}
		encoded, _ := json.Marshal(q)
		if _, err := requestShape.Read(bytes.NewReader(encoded)); fault == nil && err != nil {
			t.Errorf("%s is valid, but: %v", encoded, err)
		}
	})
}

package input_test

import (
	"testing"

	"github.com/rootd/rootd/transport/input"
)

func TestEscape(t *testing.T) {
	for _, c := range []struct{ text, multiline, oneLine string }{
		{"Büro 👩\u200d💻", "Büro 👩\u200d💻", "Büro 👩\u200d💻"},
		{"a\tb\r\n", "a\tb\r\n", `a\u0009b\u000d\u000a`},
		{"\x1b[2K\rb", `\u001b[2K\u000db`, `\u001b[2K\u000db`},
		{"\u009b\u202e\u2028\x7f\x9b", `\u009b\u202e\u2028\u007f�`, `\u009b\u202e\u2028\u007f�`},
	} {
		if multiline, oneLine := input.Escape(c.text, true), input.Escape(c.text, false); multiline != c.multiline || oneLine != c.oneLine {
			t.Errorf("%q: got %q and %q, want %q and %q", c.text, multiline, oneLine, c.multiline, c.oneLine)
		}
	}
}

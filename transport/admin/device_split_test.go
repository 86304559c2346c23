package admin

import (
	"strings"
	"testing"
)

func TestSplitDevices(t *testing.T) {
	named := map[string]bool{"smith, anna": true}
	for text, want := range map[string]string{
		"aa00000001 aa00000002\r\nnas,my laptop\n": "aa00000001|aa00000002|nas|my laptop",
		"Smith, Anna": "Smith, Anna",
		"db 2":        "db 2",
		",":           ",",
	} {
		if got := strings.Join(splitDevices(text, named), "|"); got != want {
			t.Errorf("splitDevices(%q) = %s, want %s", text, got, want)
		}
	}
}

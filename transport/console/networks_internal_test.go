package console

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

// TestFormSetsWindowAndRelays: the form sets them only if they differ, because older members refuse them.
func TestFormSetsWindowAndRelays(t *testing.T) {
	n := &admin.Network{CertificateWindowSeconds: 3600}
	for form, want := range map[string]string{
		"":                            "[] 0 [] false",
		"window=1h&relays=":           "[] 0 [] false",
		"window=&relays=":             "[certificate_window_seconds] 0 [] false",
		"window=5m&relays=aa00000001": "[certificate_window_seconds relays] 300 [aa00000001] false",
		"window=1h&relays=x":          "[] 0 [] true",
	} {
		f, _ := url.ParseQuery(form)
		var c admin.Change
		err := readAdvanced(f, n, &c)
		if got := fmt.Sprint(c.Set, c.CertificateWindowSeconds, c.Relays, err != nil); got != want {
			t.Errorf("readAdvanced(%s): %s, want %s", form, got, want)
		}
	}
}

package snapshot_test

import (
	"bytes"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/rootd/rootd/snapshot"
)

// TestPassphraseOfEarlierVersions: earlier versions kept the characters that an editor adds to a passphrase file. Their archives
// still open, both with the file and with the typed passphrase.
func TestPassphraseOfEarlierVersions(t *testing.T) {
	const typed = "correct horse battery staple"
	utf16 := func(s string) string {
		var b strings.Builder
		b.WriteString("\xff\xfe")
		for _, c := range []byte(s) {
			b.Write([]byte{c, 0})
		}
		return b.String()
	}
	for name, file := range map[string]string{
		"plain":                        typed + "\n",
		"Notepad":                      "\ufeff" + typed + "\r\n",
		"PowerShell":                   utf16(typed + "\r\n"),
		"Notepad, Unicode":             utf16(typed),
		"quotes":                       `"` + typed + `"` + "\n",
		"Latin-1, file only":           "caf\xe9 caf\xe9 caf\xe9\n",
		"blanks at the end, file only": typed + "  \n",
	} {
		line, _, _ := strings.Cut(file, "\n")
		r, err := age.NewScryptRecipient(strings.TrimSuffix(line, "\r"))
		if err != nil {
			t.Fatal(err)
		}
		r.SetWorkFactor(4)
		var sealed bytes.Buffer
		w, err := age.Encrypt(&sealed, r)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		for _, given := range []string{file, typed} {
			k, err := snapshot.Passphrase(given)
			if err != nil {
				t.Fatal(err)
			}
			if !k.Opens(sealed.Bytes()) && !(given == typed && strings.HasSuffix(name, "file only")) {
				t.Errorf("%s: %q does not open it", name, given)
			}
		}
	}
	if _, err := snapshot.SealWith("caf\xe9 caf\xe9 caf\xe9"); err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("a passphrase in another encoding: %v", err)
	}
}

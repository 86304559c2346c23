package snapshot_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/rootd/rootd/snapshot"
)

// Classic and post-quantum recipients are refused together before anything is written, in any order, and the refusal names one of each.
func TestSealKinds(t *testing.T) {
	classic := newIdentity(t).Recipient().String()
	id, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	postQuantum := id.Recipient().String()
	for _, mixed := range [][]string{{classic, postQuantum}, {postQuantum, postQuantum, classic}} {
		_, err := snapshot.SealTo(mixed...)
		if !errors.Is(err, snapshot.ErrSeal) || !strings.Contains(err.Error(), classic[:16]) || !strings.Contains(err.Error(), postQuantum[:16]) {
			t.Errorf("mixed recipients: %v", err)
		}
	}
	c := newCluster(t, 3)
	for _, same := range [][]string{{classic, classic}, {postQuantum, postQuantum}} {
		seal, err := snapshot.SealTo(same...)
		if err != nil {
			t.Fatal(err)
		}
		if a := open(t, c.archive(c.secrets, seal)); a.Verify() != nil || len(a.Meta().Secrets.Recipients) != 2 {
			t.Errorf("sealed to %+v", a.Meta().Secrets)
		}
	}
}

func TestParseKey(t *testing.T) {
	id := newIdentity(t)
	key, comments := id.String(), "# Opens the backups\n# public key: "+id.Recipient().String()+"\n"
	for _, file := range []string{
		key, key + " \n", "  " + key + "\n \n", `"` + key + "\"\n", "\u00a0“" + key + "”\u200b", strings.ToLower(key),
		comments + key + "\t\r\n",
		comments + "# " + newIdentity(t).String() + "\n " + key,
		comments + key[:40] + "\n" + key[40:] + "\n",
		strings.ReplaceAll(comments+key, "\n", " "),
		"Password: " + key + "\nNotes: alice\n",
	} {
		got, err := snapshot.ParseKey(file)
		if err != nil || len(got.Identities()) != 1 || fmt.Sprint(got.Identities()[0]) != key {
			t.Errorf("%q: %v, %v", file, got.Identities(), err)
		}
	}
	for file, want := range map[string]string{"": "no identities", comments: "no identities", key[:len(key)-1]: "incomplete"} {
		if _, err := snapshot.ParseKey(file); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), key[20:30]) {
			t.Errorf("%q: %v, want %q", file, err, want)
		}
	}
}

func FuzzParseKey(f *testing.F) {
	f.Add("# comment\n \"AGE-SECRET-KEY-1QQQ\nQQ\"\n")
	f.Fuzz(func(t *testing.T, file string) {
		if key, err := snapshot.ParseKey(file); (err == nil) != (len(key.Identities()) > 0) {
			t.Errorf("%q: %d keys, %v", file, len(key.Identities()), err)
		}
	})
}

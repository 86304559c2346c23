package program

import (
	"crypto/rand"
	"slices"
	"strings"
	"testing"

	"aead.dev/minisign"
	"filippo.io/age"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/problem"
)

func newPair() (minisign.PublicKey, *minisign.PrivateKey) {
	public, secret, _ := minisign.GenerateKey(rand.Reader)
	return public, &secret
}

func newRecoveryKey() RecoveryKey {
	identity, _ := age.GenerateX25519Identity()
	return NewRecoveryKey([]age.Identity{identity})
}

// sealedFile returns a file with a spare, as another machine reads it.
func sealedFile(t testing.TB, with RecoveryKey, spare Spare) Trust {
	t.Helper()
	file, err := Trust{Keys: spare.Keys}.Seal(with, spare)
	if err == nil {
		file, err = ParseTrust([]byte(strings.ReplaceAll(file.Text(), "\n", "\r\n")))
	}
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func TestOnlyTheRecoveryKeyOpensASpare(t *testing.T) {
	public, secret := newPair()
	key := newRecoveryKey()
	file := sealedFile(t, key, Spare{Keys: Keys{public}, Secret: secret, Root: 0x8a1b2c3d4e})
	if spare := file.Open(key); spare == nil || !spare.Secret.Equal(*secret) || spare.Root != 0x8a1b2c3d4e {
		t.Errorf("opened %+v", spare)
	}
	if file.Open(newRecoveryKey()) != nil || file.Open(nil) != nil {
		t.Error("another key opens the spare")
	}
	file.Sealed[0] = file.Sealed[0][4:]
	if file.Open(key) != nil {
		t.Error("a damaged spare opens")
	}
}

// An operator can become a member, and report any file. A restore must not trust a key because of that.
func TestLogCannotAddAnUpgradeKey(t *testing.T) {
	ours, secret := newPair()
	removed, _ := newPair()
	theirs, theirSecret := newPair()
	key := newRecoveryKey()
	logged := sealedFile(t, key, Spare{Keys: Keys{ours, removed}, Secret: secret, Root: 1})
	logged.Keys = Keys{ours}
	logged = logged.With(sealedFile(t, newRecoveryKey(), Spare{Keys: Keys{theirs}, Secret: theirSecret, Root: 1, Time: 1}))
	trusted, doubtful := logged.Restore(logged.Open(key))
	if !slices.Equal(trusted.IDs(), Keys{ours}.IDs()) || !slices.Equal(doubtful.IDs(), Keys{theirs}.IDs()) {
		t.Errorf("trusted %v, doubtful %v", trusted.IDs(), doubtful.IDs())
	}
	if trusted, _ := logged.Restore(nil); len(trusted) > 0 {
		t.Errorf("trusted %v without a spare", trusted.IDs())
	}
}

func TestNewestSpareKeepsTheSecret(t *testing.T) {
	first, secret := newPair()
	second, _ := newPair()
	key := newRecoveryKey()
	older := sealedFile(t, key, Spare{Keys: Keys{first}, Secret: secret, Root: 1, Time: 1})
	for _, c := range []struct {
		keys      Keys
		hasSecret bool
	}{{Keys{first, second}, true}, {Keys{second}, false}} {
		spare := older.With(sealedFile(t, key, Spare{Keys: c.keys, Root: 2, Time: 2})).Open(key)
		if !slices.Equal(spare.Keys.IDs(), c.keys.IDs()) || (spare.Secret != nil) != c.hasSecret || (spare.Root == 1) != c.hasSecret {
			t.Errorf("%d keys: %v, root %v", len(c.keys), spare.Keys.IDs(), spare.Root)
		}
	}
}

func TestLostSecret(t *testing.T) {
	key, _ := newPair()
	other, _ := newPair()
	report := func(name, what string) Report {
		r := Report{MemberKeys: &records.MemberKeys{Member: name}, trust: Trust{Keys: Keys{key}}}
		r.Key, r.HasSecret = name, strings.Contains(what, "secret")
		r.down, r.removed = strings.Contains(what, "down"), strings.Contains(what, "removed")
		if strings.Contains(what, "spare") {
			r.trust.Sealed = []string{"a spare"}
		}
		if strings.Contains(what, "other key") {
			r.trust.Keys = Keys{other}
		}
		return r
	}
	for _, c := range []struct{ m1, m2, notice, obsolete string }{
		{"secret", "down", "", ""},
		{"", "removed", "", "m2"},
		{"secret spare down", "", "m1, which is down; if it is lost: run rootctl upgrade trust --recovery-key", ""},
		{"secret spare removed", "", "m1, which is gone: run rootctl upgrade trust --recovery-key", ""},
		{"secret removed", "", "m1, which is gone: run rootctl upgrade trust --new", ""},
		{"secret removed", "secret", "", "m1"},
		{"secret removed", "other key", "", "m1"},
		{"secret removed", "removed", "", ""},
	} {
		all := []Report{report("m1", c.m1), report("m2", c.m2)}
		notice, obsolete := strings.Join(problem.Texts(SecretProblems(all)), ""), strings.Join(Obsolete(all), " ")
		if !strings.Contains(notice, c.notice) || (notice == "") != (c.notice == "") || obsolete != c.obsolete {
			t.Errorf("%+v: notice %q, obsolete %q", c, notice, obsolete)
		}
	}
	for _, c := range []struct{ m1, m2, notice string }{
		{"", "secret", "on server m2, run rootctl upgrade trust --recovery-key"},
		{"spare", "secret", ""},
		{"secret down", "", ""}, // the other notice tells of it
		{"", "", ""},            // the key is off the servers
	} {
		notice := strings.Join(problem.Texts(SpareProblems([]Report{report("m1", c.m1), report("m2", c.m2)})), "")
		if !strings.Contains(notice, c.notice) || (notice == "") != (c.notice == "") {
			t.Errorf("%+v: notice %q", c, notice)
		}
	}
}

func FuzzParseTrust(f *testing.F) {
	public, secret := newPair()
	key := newRecoveryKey()
	f.Add([]byte(sealedFile(f, key, Spare{Keys: Keys{public}, Secret: secret, Root: 1}).Text()))
	f.Fuzz(func(t *testing.T, file []byte) {
		trust, err := ParseTrust(file)
		if err != nil {
			return
		}
		trust.Open(key)
		again, err := ParseTrust([]byte(trust.Text()))
		if err != nil || !slices.Equal(again.Keys.IDs(), trust.Keys.IDs()) {
			t.Errorf("%q has the keys %v, and then %v: %v", file, trust.Keys.IDs(), again.Keys.IDs(), err)
		}
	})
}

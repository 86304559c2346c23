package pki_test

import (
	"errors"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/pki"
)

// TestMemberTime: members accept a certificate from the future, which is due for renewal. They still refuse one that has ended.
func TestMemberTime(t *testing.T) {
	t.Parallel()
	const twoYears = 2 * 365 * 24 * time.Hour
	ca := authority(t, alice, start)
	present, future := credential(t, ca, 2, start, 0), credential(t, ca, 3, start.Add(twoYears), 0)
	now := start
	v, err := pki.NewVerifier(pki.VerifierOptions{
		Keychain: keychain(t, pki.Keys{Credential: present, Bundle: bundle(t, ca)}), Admit: func(pki.Peer) error { return nil },
		Now: func() time.Time { return start.Add(twoYears) }, MemberTime: func() time.Time { return now },
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		of   *pki.Credential
		at   time.Time
		want error
	}{
		{"present", present, start, nil},
		{"from the future", future, start, nil},
		{"checked in 1970", present, time.Unix(60, 0), nil},
		{"ended", present, start.Add(pki.MemberLife + time.Minute), pki.ErrExpired},
	} {
		now = c.at
		p, err := v.Verify(chain(t, c.of))
		if again := v.Recheck(p); !errors.Is(err, c.want) || !errors.Is(again, c.want) {
			t.Errorf("%s: Verify returns %v and Recheck %v, want %v", c.name, err, again, c.want)
		}
	}
	if present.Due(start) || !future.Due(start) {
		t.Errorf("due for renewal: the present one %v, the one from the future %v", present.Due(start), future.Due(start))
	}
}

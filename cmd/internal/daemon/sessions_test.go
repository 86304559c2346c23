package daemon

import (
	"testing"

	"github.com/rootd/rootd/transport/admin"
)

func TestStateOfAPeer(t *testing.T) {
	for _, c := range []struct {
		seen observations
		want string
	}{
		{observations{}, admin.PeerInLog},
		{observations{heard: true}, admin.PeerUnconfirmed},
		{observations{heard: true, confirmed: true}, admin.PeerSilent},
		{observations{memberSilent: true}, admin.PeerUnknown},
		{observations{heard: true, confirmed: true, memberSilent: true}, admin.PeerUnknown},
		{observations{heard: true, confirmed: true, answersHere: true, memberSilent: true}, admin.PeerConfirmed},
		{observations{heard: true, confirmed: true, answersHere: true, servedElsewhere: true}, admin.PeerElsewhere},
		{observations{heard: true, confirmed: true, answersHere: true, servedHere: true, servedElsewhere: true}, admin.PeerConfirmed},
	} {
		if got := c.seen.state(); got != c.want {
			t.Errorf("%+v: %s, want %s", c.seen, got, c.want)
		}
	}
}

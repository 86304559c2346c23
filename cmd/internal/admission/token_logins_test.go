package admission

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/admin"
)

func TestEndsOfALoginByToken(t *testing.T) {
	revoke := func(r *rig) {
		_, err := r.RevokeAPIToken(r.tb.Context(), "ann")
		r.must(err)
	}
	create := func(r *rig) string {
		q := &admin.APITokenRequest{Name: "ann", TTLSeconds: 3600, Role: admin.ConsoleLook}
		made, err := r.CreateAPIToken(r.tb.Context(), q)
		r.must(err)
		return made.Token
	}
	logOut := func(r *rig, login *TokenLogin) { r.must(r.LogOutToken(r.tb.Context(), r.ResumeToken(login))) }
	failToLogOut := func(r *rig, login *TokenLogin) {
		why, ok := errors.AsType[*Rejection](r.LogOutToken(r.tb.Context(), r.ResumeToken(login)))
		if !ok || !strings.Contains(why.Text, "rootctl upgrade finalize") || !strings.Contains(why.Text, "rootctl api-token revoke ann") {
			r.tb.Errorf("the logout does not say how to end the other logins: %v", why)
		}
	}
	for _, c := range []struct {
		name                 string
		level                int
		event                func(*rig, *TokenLogin)
		lasts, canLogInAgain bool
	}{
		{"nothing", logoutsLevel, func(*rig, *TokenLogin) {}, true, true},
		{"revoked", logoutsLevel, func(r *rig, _ *TokenLogin) { revoke(r) }, false, false},
		{"replaced under its name", logoutsLevel, func(r *rig, _ *TokenLogin) { revoke(r); create(r) }, false, false},
		{"expired", logoutsLevel, func(*rig, *TokenLogin) { time.Sleep(time.Hour + time.Second) }, false, false},
		{"logged out", logoutsLevel, logOut, false, true},
		{"logged out before the upgrade is finalized", logoutsLevel - 1, failToLogOut, true, true},
		{"from before a restore", logoutsLevel, func(_ *rig, login *TokenLogin) { login.Epoch = "other" }, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, c.level)
				secret := create(r)
				login, _ := r.LogInByToken(secret)
				c.event(r, login)
				if lasts := r.ResumeToken(login) != nil; lasts != c.lasts {
					t.Errorf("the login lasts: %t", lasts)
				}
				again, _ := r.LogInByToken(secret)
				if works := again != nil && r.ResumeToken(again) != nil; works != c.canLogInAgain {
					t.Errorf("a new login works: %t", works)
				}
			})
		})
	}
}

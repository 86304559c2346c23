package enroll

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/join"
)

func newToken(t testing.TB) *join.Token {
	t.Helper()
	token, err := join.NewToken([32]byte{1}, never, "192.0.2.1:9995")
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func TestStepsInOrder(t *testing.T) {
	own, given, dir := newToken(t).Text(), newToken(t).Text(), t.TempDir()
	file := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	back, saved := file("return", own+"\n"), file("token", "\ufeff  sudo rootctl join "+given+"\r\n")
	for name, c := range map[string]struct {
		m      Member
		tokens []string // "": a restore
	}{
		"token":               {Member{Join: JoinConfig{Token: given}}, []string{given}},
		"a saved command":     {Member{Join: JoinConfig{TokenFile: saved}}, []string{given}},
		"return, then token":  {Member{Join: JoinConfig{Token: given, ReturnFile: back}}, []string{own, given}},
		"return, then backup": {Member{Join: JoinConfig{ReturnFile: back}, Restore: RestoreConfig{From: dir}}, []string{own, ""}},
		"damaged return file": {Member{Join: JoinConfig{Token: given, ReturnFile: file("damaged", "x")}}, []string{given}},
	} {
		steps, err := c.m.plan()
		var tokens []string
		for _, s := range steps {
			tokens = append(tokens, s.token)
			if line := strings.Join(s.args, " "); strings.Contains(line, "rootd-join") || strings.Contains(line, "--force") {
				t.Errorf("%s: arguments %s", name, line)
			}
		}
		if err != nil || !slices.Equal(tokens, c.tokens) {
			t.Errorf("%s: %d steps, %v", name, len(steps), err)
		}
	}
}

func TestWhoMayReturn(t *testing.T) {
	now := time.Now()
	own, given, member, machine := newToken(t), newToken(t), fsm.KeyHash{1}, fsm.KeyHash{2}
	for name, c := range map[string]struct {
		token  *join.Token
		change func(*fsm.State, *records.Return, *join.Request)
		want   bool
	}{
		"its return token":       {own, nil, true},
		"its used join token":    {given, nil, true},
		"another token":          {newToken(t), nil, false},
		"only the ID of a token": {given, func(_ *fsm.State, _ *records.Return, r *join.Request) { r.SecretHash[0]++ }, false},
		"revoked":                {given, func(s *fsm.State, _ *records.Return, _ *join.Request) { s.Tokens = nil }, false},
		"expired":                {given, func(s *fsm.State, _ *records.Return, _ *join.Request) { s.Tokens[0].Expires = 1 }, false},
		"removed":                {own, func(s *fsm.State, _ *records.Return, _ *join.Request) { s.Members = nil }, false},
		"its name is reused":     {own, func(s *fsm.State, _ *records.Return, _ *join.Request) { s.Members[0].KeyHash[0] = 3 }, false},
		"interrupted": {own, func(s *fsm.State, v *records.Return, _ *join.Request) {
			s.Members, v.Successor = nil, hashText(machine)
		}, true},
		"reserved for another": {own, func(s *fsm.State, v *records.Return, _ *join.Request) {
			s.Members, v.Successor = nil, hashText(fsm.KeyHash{3})
		}, false},
	} {
		s := &fsm.State{
			Members: []fsm.Member{{ID: 1, Name: "ams1", KeyHash: member}},
			Tokens:  []fsm.Token{{ID: given.ID, SecretHash: given.SecretHash(), Used: 1, Expires: now.Add(time.Hour).UnixMilli()}},
		}
		v := &records.Return{Key: "ams1", Holder: hashText(member)}
		v.Secret, v.JoinToken = hashText(own.SecretHash()), given.ID
		r := &join.Request{Token: c.token.ID, SecretHash: c.token.SecretHash(), KeyHash: machine}
		if c.change != nil {
			c.change(s, v, r)
		}
		if got := isFor(s, v, r, now); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestAdviceNamesVariables(t *testing.T) {
	for stderr, want := range map[string]string{
		"rootctl: 2 histories\nhint: choose one: --history a or --history b\n": "choose one: --history a or --history b; " +
			"for --history, set ROOTD_RESTORE_HISTORY",
		"rootctl: --at \"x\": write 14:02\nhint: rootctl init --help\n": "for --at, set ROOTD_RESTORE_AT",
		"rootctl: refused\nhint: use --attempts\n":                      "use --attempts",
	} {
		if got := parseFailure(1, stderr).advice(); got != want {
			t.Errorf("%q: got %q, want %q", stderr, got, want)
		}
	}
}

func FuzzTokensAndFailures(f *testing.F) {
	f.Add("sudo rootctl join " + newToken(f).Text())
	f.Add("! a warning\nrootctl: refused\nhint: wait\n")
	f.Fuzz(func(t *testing.T, text string) {
		if token, err := tokenIn(text); err == nil && !strings.HasPrefix(token, "rootd-join-") {
			t.Errorf("token %q", token)
		}
		if parseFailure(1, text).why == "" {
			t.Error("a failure without a reason")
		}
	})
}

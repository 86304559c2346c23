package e2e_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rootd/rootd/cmd/internal/lab/rig"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/console"
	"github.com/rootd/rootd/transport/controllerapi"
	"github.com/rootd/rootd/transport/join"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

// The tests in this file show the limits of those whom docs/security.md trusts in part.

var pathVariable = regexp.MustCompile(`\{[^}]*\}`)

// pathInHome fills the pattern of a route with the network home and a device.
func (s *site) pathInHome(pattern string) string {
	return pathVariable.ReplaceAllString(strings.NewReplacer("{id}", s.home.String(), "{$}", "").Replace(pattern), "aa00000001")
}

// directory reads the data directory of the first member.
func (s *site) directory() *datadir.Dir {
	s.Helper()
	dir, err := datadir.Read(s.Members[0].DataDir)
	if err != nil {
		s.Fatal(err)
	}
	return dir
}

func (s *site) hasNoJoinToken() {
	s.Helper()
	if tokens, err := s.Admin(0).Tokens(s.Context()); err != nil || len(tokens) > 0 {
		s.Errorf("join tokens: %+v, %v", tokens, err)
	}
}

func TestDeviceCannotChangeItsNetwork(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	d := s.asking(s.home, 1)[0]
	s.ctl("network", "device", "authorize", "home", d.id.Address.String())
	before := s.ctl("network", "export", "home")

	// The payload begins like a request for a configuration, and like a configuration.
	settings := vl2.Dictionary(nil).AppendUint("v", 7).AppendUint("revr", 1).AppendUint("mtu", 1300).AppendUint("t", 1).AppendUint("ml", 1)
	payload := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, uint64(s.home)), uint16(len(settings)))
	payload = append(payload, settings...)
	for verb := range vl1.Verb(32) {
		d.send(append(d.Packet(verb), payload...))
	}
	if code, config := d.join(t, s.home); code != 0 || config.Uint("mtu") != 2800 || config.Uint("t") != 0 {
		t.Errorf("the device gets %v and %q", code, config)
	}
	if after := s.ctl("network", "export", "home"); after != before {
		t.Errorf("the network was\n%s\nand is\n%s", before, after)
	}
}

func TestLoginGetsNoSecretOfTheRoot(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	provider, v, dir := s.addProvider(), s.visitor(0), s.directory()
	s.ctl("sign-in", "console", "admins", "--role", "everything")
	provider.QueueUser(account("ann", "admins"))
	v.gets(http.StatusOK, "ann@example.net", "POST /signin", form("for", "console"))

	identity := dir.Identity.SecretString()
	secret := regexp.MustCompile(`PRIVATE KEY|` + identity[strings.LastIndex(identity, ":")+1:])
	try := func(method, path, body string) int {
		status, answer := v.try(method, path, body)
		if status == 0 || status == http.StatusTooManyRequests || secret.MatchString(answer) {
			t.Errorf("%s %s %s: status %d:\n%.500s", method, path, body, status, answer)
		}
		return status
	}
	for _, request := range []string{"POST /v1/tokens", "GET /v1/snapshot", "POST /v1/operators"} {
		method, path, _ := strings.Cut(request, " ")
		if status := try(method, path, "{}"); status != http.StatusNotFound {
			t.Errorf("%s with a login: status %d", request, status)
		}
	}
	for _, page := range console.Pages() {
		try(http.MethodGet, s.pathInHome(page.Path), "")
		for _, action := range page.Actions {
			try(http.MethodPost, s.pathInHome(page.Path), form("do", action))
		}
	}
	v.gets(http.StatusOK, "ann@example.net", "GET /networks", "") // the login has lasted
	s.hasNoJoinToken()
}

func TestFrontEndTokenIsOnlyForNetworks(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	s.bearer("ci", "--role", "look") // the pages serve the admin API now
	v, api := s.visitor(0), "http://"+s.Members[0].UDP.String()
	token := s.frontEnd(t, 0).token
	header := []string{"X-ZT1-Auth", token, "Authorization", "Bearer " + token}
	membersAndPlanet := func() string {
		members, err := s.Admin(0).Members(t.Context())
		planet, planetErr := s.Admin(0).Planet(t.Context())
		if err := errors.Join(err, planetErr); err != nil {
			t.Fatal(err)
		}
		m := members.Members[0]
		return fmt.Sprint(len(members.Members), m.Name, m.Status, m.Role, m.Address, m.Endpoints, planet.Raw)
	}
	before := membersAndPlanet()

	device := "/controller/network/" + s.home.String() + "/member/aa00000001"
	v.gets(http.StatusOK, `"authorized":true`, "POST "+api+device, `{"authorized": true}`, header...)
	for _, route := range controllerapi.Routes() {
		method, pattern, _ := strings.Cut(route, " ")
		if status, answer := v.try(method, api+s.pathInHome(pattern), "{}", header...); status == 0 || status == http.StatusUnauthorized {
			t.Errorf("%s was not tried: status %d: %s", route, status, answer)
		}
	}
	for _, route := range admin.Routes() {
		v.gets(http.StatusNotFound, "", route.Method+" "+api+s.pathInHome(route.Path), "{}", header...)
	}
	status, answer := v.try(http.MethodPost, "/v1/tokens", "{}", header...)
	if status != http.StatusUnauthorized && status != http.StatusNotFound {
		t.Errorf("the pages answer the token with %d: %s", status, answer)
	}
	if after := membersAndPlanet(); after != before {
		t.Errorf("members and planet were\n%s\nand are\n%s", before, after)
	}
	s.hasNoJoinToken()
}

func TestNewFrontEndToken(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	m, old := s.Members[0], s.frontEnd(t, 0).token
	m.Kill()
	if err := os.WriteFile(filepath.Join(m.DataDir, datadir.FileToken), []byte("a-new-token\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Start(m)
	list := "GET http://" + m.UDP.String() + "/controller/network"
	s.visitor(0).gets(http.StatusOK, s.home.String(), list, "", "X-ZT1-Auth", "a-new-token")
	s.visitor(0).gets(http.StatusUnauthorized, "", list, "", "X-ZT1-Auth", old)
}

func TestWhatAnOperatorHasMade(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	ann, ctx := s.operator(0, 0, "ann", false), deadline(t)
	invitation, err := ann.Invite(ctx, &admin.InvitationRequest{Network: s.home})
	used, usedErr := ann.CreateToken(ctx, admin.TokenRequest{})
	open, openErr := ann.CreateToken(ctx, admin.TokenRequest{})
	if err := errors.Join(err, usedErr, openErr); err != nil {
		t.Fatal(err)
	}
	machine := s.Machine("m2")
	if err := rig.JoinWith(ctx, machine, "m2", used.Text); err != nil {
		t.Fatal(err)
	}
	got, err := datadir.Read(machine.DataDir)
	if want := s.directory(); err != nil || got.Identity.SecretString() != want.Identity.SecretString() ||
		got.SigningKey.Public() != want.SigningKey.Public() || got.Authority.Fingerprint() != want.Authority.Fingerprint() {
		t.Errorf("the operator's token does not yield the secrets of the root: %v", err)
	}

	if out := s.ctl("operator", "revoke", "ann", "--cascade"); !strings.Contains(out, "for member "+used.ID) {
		t.Errorf("the machine that has joined with the operator's token is not listed:\n%s", out)
	}
	if _, err := ann.Status(ctx); err == nil {
		t.Error("the revoked certificate works")
	}
	if err := rig.JoinWith(ctx, s.Machine("m3"), "m3", open.Text); !errors.Is(err, &join.Refusal{Code: join.CodeToken}) {
		t.Errorf("a join with the token of a revoked operator: %v", err)
	}
	s.visitor(0).gets(http.StatusGone, "revoked", "GET /i/"+path.Base(invitation.Link), "")
}

func TestRevokedJoinToken(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	var token admin.NewToken
	s.decode(&token, "token", "create")
	s.ctl("token", "revoke", token.ID)
	if err := rig.JoinWith(deadline(t), s.Machine("m2"), "m2", token.Text); !errors.Is(err, &join.Refusal{Code: join.CodeToken}) {
		t.Errorf("a join with a revoked token: %v", err)
	}
}

//go:build !quick

package e2e_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl2"
)

const generatorPackage = "swagger-typescript-api@13.15.0"

// TestGeneratedClient has a public generator make a client from the description that rootd serves.
func TestGeneratedClient(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1)
	node, dir := testenv.Program(t, "node"), installFromNPM(t, generatorPackage)
	bearer := s.bearer("ci", "--role", "networks")
	description := s.visitor(0).gets(http.StatusOK, "", "GET /v1/openapi.json", "", bearer...)
	for name, text := range map[string]string{"openapi.json": description, "package.json": `{"type": "module"}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.CopyFS(dir, os.DirFS("testdata/openapi")); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) string {
		t.Helper()
		var complaints strings.Builder
		c := exec.CommandContext(t.Context(), node, args...) // the generator computes for minutes on a busy machine
		c.Dir, c.Stderr = dir, &complaints
		c.Env = append(os.Environ(), "NODE_TLS_REJECT_UNAUTHORIZED=0") // other tests check the certificate
		output, err := c.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s%s", args[0], err, output, &complaints)
		}
		return string(output)
	}
	run("node_modules/.bin/swagger-typescript-api", "generate", "--path", "openapi.json", "--output", ".", "--js")
	d := s.asking(s.home, 1)[0]
	output := run("use.mjs", "https://"+s.Members[0].TCP, strings.TrimPrefix(bearer[1], "Bearer "), d.id.Address.String())
	created, rest, _ := strings.Cut(output, " ")
	id, err := vl2.ParseNetworkID(created)
	if err != nil || rest != "10.7.0.5/24 404\n" {
		t.Fatalf("the client prints %q", output)
	}
	if code, _ := d.join(t, id); code != 0 {
		t.Errorf("the device gets %v", code)
	}
}

// described sends requests, and checks them and their answers against the description.
type described struct {
	*visitor
	doc    *openapi3.T
	bearer []string
	fill   *strings.Replacer // of the variables in a path
}

// loadDescription checks the description, and makes it strict: an answer must have no field that it lacks.
func loadDescription(t *testing.T, text string) *openapi3.T {
	t.Helper()
	doc, err := openapi3.NewLoader().LoadFromData([]byte(text))
	if err == nil {
		err = doc.Validate(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range doc.Components.Schemas {
		if s.Value.AdditionalProperties.Schema == nil {
			s.Value.AdditionalProperties.Has = new(false)
		}
	}
	return doc
}

func (d *described) matches(what string, media *openapi3.MediaType, text string) {
	d.t.Helper()
	var v any
	err := json.Unmarshal([]byte(text), &v)
	if err == nil {
		err = media.Schema.Value.VisitJSON(v)
	}
	if err != nil {
		d.t.Errorf("%s does not match the description: %.600v", what, err)
	}
}

// send takes a request such as "GET /v1/networks/{id}?x=1", and returns the answer.
func (d *described) send(want int, request, body string) string {
	d.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	pattern, _, _ := strings.Cut(target, "?")
	operation := d.doc.Paths.Value(pattern).GetOperation(method)
	body = d.fill.Replace(body)
	if takes := operation.RequestBody; takes != nil && takes.Value.Content["application/json"] != nil {
		d.matches("the body of "+request, takes.Value.Content["application/json"], body)
	}
	status, answer := d.try(method, d.fill.Replace(target), body, d.bearer...)
	if status != want {
		d.t.Errorf("%s: status %d, want %d: %.300s", request, status, want, answer)
	}
	content := operation.Responses.Default().Value.Content
	if status == http.StatusOK {
		content = operation.Responses.Status(status).Value.Content
	}
	if media := content["application/json"]; media != nil {
		d.matches("the answer to "+request, media, answer)
	}
	if media := content["application/jsonl"]; media != nil {
		for line := range strings.Lines(answer) {
			d.matches("a line of "+request, media, line)
		}
	}
	return answer
}

// TestAnswersMatchOpenAPI fills a cluster by changes, and then sends every GET request in the table of routes.
func TestAnswersMatchOpenAPI(t *testing.T) {
	t.Parallel()
	s := newSite(t, 2)
	s.addProvider()
	laptop := s.office()[0].id.Address.String()
	s.backUpToBucket()
	s.operator(0, 0, "ann", false)
	chat := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer chat.Close()
	limited := s.bearer("limited", "--role", "look", "--network", "home")
	d := &described{visitor: s.visitor(0), bearer: s.bearer("ci", "--role", "everything")}
	d.doc = loadDescription(t, d.gets(http.StatusOK, "", "GET /v1/openapi.json", "", limited...))
	trial, err := s.Admin(0).BeginSignInTrial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	d.fill = strings.NewReplacer("{id}", s.home.String(), "{address}", laptop, "{peer}", laptop, "{member}", "m2", "{ip}", "192.0.2.1",
		"{kind}", "api-token", "{name}", "ci", "{key}", "keep_changes", "{test}", trial.ID, "{chat}", chat.URL,
		"people/{name}", "people/eve@example.net")

	secret := `"whsec_` + strings.Repeat("A", 32) + `"`
	const device = `{"network": "{id}", "devices": [{"address": "{address}", "set": ["authorized", "for_seconds"], "authorized": true, ` +
		`"for_seconds": 600}]}`
	for _, change := range [][2]string{
		{"POST /v1/networks", `{"set": ["name"], "name": "office"}`},
		{"PATCH /v1/networks", `{"id": "{id}", "set": ["add"], "add": {"routes": [{"target": "192.168.1.0/24", "via": "10.0.0.1"}]}}`},
		{"PATCH /v1/networks", `{"id": "{id}", "set": ["tags", "extra"], "tags": [{"id": 1, "default": null}], "extra": {"a": [1]}}`},
		{"POST /v1/networks/preview", `{"delete": "{id}"}`},
		{"POST /v1/networks/apply?dry_run=1", "name = \"home\"\nmtu = 1400\n"},
		{"POST /v1/networks/{id}/devices/import", "address,name\naa00000001,nas\n"},
		{"PATCH /v1/networks/devices", device},
		{"PUT /v1/networks/owner", `{"network": "{id}", "device": "aa00000001", "owner": "eve@example.net"}`},
		{"PUT /v1/people", `{"name": "eve@example.net", "barred": true}`},
		{"POST /v1/invitations", `{"network": "{id}", "for_seconds": 60}`},
		{"PUT /v1/sign-in/network", `{"network": "{id}", "groups": ["staff"]}`},
		{"POST /v1/tokens", `{"note": "third"}`},
		{"POST /v1/webhooks", `{"name": "ci", "url": "{chat}", "secret": ` + secret + `}`},
		{"POST /v1/webhooks/{name}/test", ""},
		{"PATCH /v1/access", `{"rules": [{"address": "bb00000002", "verdict": "deny"}]}`},
		{"PUT /v1/settings/{key}", "9000h"},
		{"PATCH /v1/settings", `{"settings": [{"key": "{key}", "value": ""}]}`},
		{"POST /v1/backups/drills", `{"at": "2026-01-02T03:04:05Z"}`},
		{"PUT /v1/members/{member}/weight?percent=50", ""},
		{"PUT /v1/members/{member}/site?site=ams", ""},
		{"DELETE /v1/members/{member}?dry_run=1&force=1&alone=1", ""},
		{"POST /v1/upgrade", `{"id": "0123456789abcdef", "kind": "restart", "dry_run": true}`},
		{"POST /v1/operation", `{"id": "0123456789abcdef", "phase": "begin", "kind": "restart", "by": "ann", "text": "restart"}`},
	} {
		d.send(http.StatusOK, change[0], change[1])
	}
	backups, err := s.Admin(0).BackupStatus(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	d.send(http.StatusOK, "POST /v1/backups/keys", `{"recipient": "`+backups.Recipients[0]+`"}`)
	d.send(http.StatusOK, "GET /v1/devices?search={address}", "") // only this answer has grants
	d.send(http.StatusConflict, "POST /v1/api-tokens", `{"name": "other", "role": "look"}`)
	const query = "?max_format=1000&from={address}&to=aa00000001&network={id}" // for the snapshot, why and commands
	for _, route := range admin.Routes() {
		if route.Method == http.MethodGet {
			d.send(http.StatusOK, "GET "+route.Path+query, "")
		}
	}
	d.send(http.StatusOK, "DELETE /v1/credentials/{kind}/{name}/children", "")
	d.send(http.StatusOK, "DELETE /v1/networks/{id}", "")
	d.send(http.StatusOK, "DELETE /v1/api-tokens/{name}", "")
	d.send(http.StatusUnauthorized, "GET /v1/status", "")
}

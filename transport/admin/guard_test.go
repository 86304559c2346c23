package admin

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rootd/rootd/transport/vl2"
)

// untouchable is a source that fails with a panic if a request reaches it.
type untouchable struct {
	Source
	networksSource
	DeviceImporter
	controllersSource
}

// These are embedded under names that their methods do not have.
type (
	networksSource    = Networks
	controllersSource = Controllers
)

type countedReader struct {
	io.Reader
	read int
}

func (r *countedReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.read += n
	return n, err
}

func TestLargeBodyIsRefusedEarly(t *testing.T) {
	const own, other = "0000000001000001", "0000000001000002"
	many := `"devices":[` + strings.Repeat("{},", 2*MaxDeviceChanges) + "{}]"
	some := `"devices":[` + strings.Repeat(`{"address":"0000000001"},`, 1000) + "]"
	server := NewServer(untouchable{}, slog.New(slog.DiscardHandler))
	for _, c := range []struct {
		role, request, body string
		status, mostRead    int
	}{
		{ConsoleLook, "PATCH /v1/networks/devices", `{"network":"` + own + `",` + many + "}", http.StatusForbidden, 0},
		{ConsoleNetworks, "POST /v1/controllers", "{" + many + "}", http.StatusForbidden, 0},
		{ConsoleNetworks, "POST /v1/networks/" + other + "/devices/import", many, http.StatusForbidden, 0},
		{ConsoleNetworks, "PATCH /v1/networks/devices", `{"network":"` + other + `",` + many + "}", http.StatusForbidden, defaultMaxBody},
		{ConsoleNetworks, "PATCH /v1/networks/devices", "{" + some + `,"network":"` + other + `"}`, http.StatusForbidden, maxDeviceChanges},
		{ConsoleNetworks, "PATCH /v1/networks/devices", `{"network":"` + own + `",` + many + "}", http.StatusBadRequest, maxDeviceChanges},
		{ConsoleNetworks, "PATCH /v1/networks/devices", `{"network":"` + own + `","Network":"` + other + `"}`, http.StatusForbidden, defaultMaxBody},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		body, answer := &countedReader{Reader: strings.NewReader(c.body)}, httptest.NewRecorder()
		rights := &Rights{Role: c.role, Networks: []vl2.NetworkID{1<<24 + 1}}
		server.ServeAs(answer, httptest.NewRequestWithContext(t.Context(), method, path, body), "token ci", rights)
		if answer.Code != c.status || body.read > c.mostRead {
			t.Errorf("%s with %.40s: status %d after %d bytes, want %d after %d at most: %s",
				c.request, c.body, answer.Code, body.read, c.status, c.mostRead, answer.Body)
		}
	}
}

func FuzzPermitNamed(f *testing.F) {
	f.Add([]byte(`{"a":[{},{}],"network":"0000000000000001"}`))
	f.Fuzz(func(_ *testing.T, text []byte) { _ = permitNamed(&Rights{Networks: []vl2.NetworkID{1}}, text) })
}

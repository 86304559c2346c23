package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/internal/limits"
	"github.com/rootd/rootd/transport/vl2"
)

// probe is a generated request with one faulty field.
type probe struct {
	route  *route
	field  string // as the refusal names it
	fault  string
	target string
	// The body is head, then count times unit, then tail. So the test itself allocates little.
	head, unit, tail string
	count            int
}

func (p *probe) String() string {
	return fmt.Sprintf("%s %s, %s %s", p.route.method, p.route.path, p.field, p.fault)
}

func (p *probe) size() int { return len(p.head) + p.count*len(p.unit) + len(p.tail) }

// repeated is an endless reader of a block.
type repeated struct {
	block string
	at    int
}

func (r *repeated) Read(b []byte) (int, error) {
	n := copy(b, r.block[r.at:])
	r.at = (r.at + n) % len(r.block)
	return n, nil
}

// probeResult is what a probe has cost.
type probeResult struct {
	refusal         *Error
	read, allocated int
	took            time.Duration // of the processor, which a busy machine does not change
}

// send passes the probe through the gate. There is no source, so nothing else can refuse it.
func (p *probe) send(ctx context.Context) (o probeResult) {
	middle := io.LimitReader(&repeated{block: strings.Repeat(p.unit, 1000)}, int64(p.count*len(p.unit)))
	body := &countedReader{Reader: io.MultiReader(strings.NewReader(p.head), middle, strings.NewReader(p.tail))}
	req := httptest.NewRequestWithContext(ctx, p.route.method, p.target, body)
	if p.route.isBody() {
		req.ContentLength = -1 // the gate must not depend on it
	} else {
		req.ContentLength = int64(p.size())
	}
	mux := http.NewServeMux()
	mux.HandleFunc(p.route.method+" "+p.route.path, func(w http.ResponseWriter, req *http.Request) {
		o.refusal = p.route.read(&Server{}, w, req, reflect.New(p.route.request).Interface())
	})
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	began := processorTime()
	mux.ServeHTTP(httptest.NewRecorder(), req)
	o.took = processorTime() - began
	runtime.ReadMemStats(&after)
	o.read, o.allocated = body.read, int(after.TotalAlloc-before.TotalAlloc)
	return o
}

// processorTime returns how long this process has computed.
func processorTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for wrong arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

const tooLarge = "at ten times its limit"

// controls are faulty texts: an escape sequence, its form with one byte, a carriage return, and a right-to-left override.
var controls = []string{"a\x1b[2K", "a\u009b2K", "a\rb", "a\u202eb"}

// allProbes returns probes for each field of each route.
func allProbes() (all []*probe) {
	for _, r := range routes {
		base := probe{route: r, target: targetOf(r, "", "")}
		switch {
		case r.isBody():
			all = append(all, jsonProbes(base, r.shape)...)
		case r.request.Kind() != reflect.Struct:
			all = append(all, urlProbes(base, variable.FindStringSubmatch(r.path)[1], r.shape)...)
		default:
			for _, f := range r.shape.Fields {
				if r.request.FieldByIndex(f.Index).Tag.Get("body") == "" {
					all = append(all, urlProbes(base, f.Name, f.Shape)...)
				} else {
					all = append(all, &probe{route: r, target: base.target, field: f.Name, fault: "with ESC", head: controls[0]})
				}
			}
		}
		if body := r.requestBody(schemas{}); body != nil && !r.isBody() && !r.long {
			all = append(all, &probe{route: r, target: base.target, field: "body", fault: tooLarge, unit: "x", count: 10 * int(r.maxBody)})
		}
	}
	return all
}

// targetOf returns a URL of the route in which one parameter has a value. The others are valid.
func targetOf(r *route, name, value string) string {
	valid := map[string]string{"id": "8056c2e21c000001", "ip": "192.0.2.1"}
	target := variable.ReplaceAllStringFunc(r.path, func(v string) string {
		switch v = strings.Trim(v, "{}"); {
		case v == name:
			return url.PathEscape(value)
		case valid[v] != "":
			return valid[v]
		}
		return "8056c2e21c"
	})
	return target + "?" + url.Values{name: {value}}.Encode()
}

func urlProbes(base probe, name string, s *limits.Shape) (all []*probe) {
	if s.Kind == limits.Unlimited {
		return nil
	}
	add := func(fault, value string) {
		p := base
		p.fault, p.target = fault, targetOf(p.route, name, value)
		if p.route.request.Kind() == reflect.Struct {
			p.field = name
		}
		all = append(all, &p)
	}
	add(tooLarge, strings.Repeat("x", 10*s.Max))
	for _, text := range controls {
		add(fmt.Sprintf("with %+q", text), text)
	}
	return all
}

// jsonProbes returns the probes for a value that stands between base.head and base.tail.
func jsonProbes(base probe, s *limits.Shape) (all []*probe) {
	around := func(head, tail string) probe {
		p := base
		p.head, p.tail = base.head+head, tail+base.tail
		return p
	}
	oversized := func(head, unit, tail string) {
		p := around(head, tail)
		p.fault, p.unit, p.count = tooLarge, unit, 10*s.Max
		all = append(all, &p)
	}
	switch s.Kind {
	case limits.Text, limits.Binary, limits.JSON:
		oversized(`"`, "x", `"`)
	case limits.List:
		oversized("[", smallest(s.Elem)+",", "]")
		entry := around("[", "]")
		entry.field += "[0]"
		all = append(all, jsonProbes(entry, s.Elem)...)
	case limits.Object:
		for _, f := range s.Fields {
			field := around(fmt.Sprintf("{%s%q:", requiredFields(s), f.Name), "}")
			field.field = strings.TrimPrefix(base.field+"."+f.Name, ".")
			all = append(all, jsonProbes(field, f.Shape)...)
		}
	}
	isRule := s.Kind == limits.JSON && strings.HasSuffix(base.field, "rules[0]") // its parser keeps no text
	if s.Kind == limits.Text || s.Kind == limits.JSON && !isRule {
		for _, text := range controls {
			quoted, _ := json.Marshal(text)
			p := around(strings.ReplaceAll(string(quoted), "\u009b", `\u009b`), "")
			p.fault = fmt.Sprintf("with %+q", text)
			all = append(all, &p)
		}
	}
	return all
}

// smallest returns the shortest JSON that passes as a value of a shape.
func smallest(s *limits.Shape) string {
	if s.Kind == limits.Object {
		return "{" + strings.TrimSuffix(requiredFields(s), ",") + "}"
	}
	return "null"
}

func requiredFields(s *limits.Shape) (text string) {
	for _, f := range s.Fields {
		if f.Required {
			text += fmt.Sprintf(`%q:"8056c2e21c",`, f.Name)
		}
	}
	return text
}

func TestEveryFieldHasALimit(t *testing.T) {
	const mostAllocated, mostRead = 20 << 20, 8 << 20
	probes, worst := allProbes(), 0
	for _, p := range probes {
		o := p.send(t.Context())
		worst = max(worst, o.allocated)
		switch {
		case o.refusal == nil || o.refusal.Status != http.StatusBadRequest:
			t.Errorf("%s: got %v, want status 400", p, o.refusal)
		case !strings.Contains(o.refusal.Why, p.field) && !strings.Contains(o.refusal.Why, "request body too large"):
			t.Errorf("%s: the refusal does not name the field: %v", p, o.refusal)
		case len(o.refusal.Error()) > 1000:
			t.Errorf("%s: the refusal has %d bytes", p, len(o.refusal.Error()))
		case o.allocated > mostAllocated || o.read > mostRead:
			t.Errorf("%s: %d bytes were allocated and %d read, want at most %d and %d", p, o.allocated, o.read, mostAllocated, mostRead)
		}
	}
	t.Logf("%d requests to %d routes; the most expensive allocated %.1f MB", len(probes), len(routes), float64(worst)/1e6)
}

// TestRefusalsAreQuick takes the best of several tries, because other tests may keep the machine busy.
func TestRefusalsAreQuick(t *testing.T) {
	if testing.Short() {
		t.Skip("measures time")
	}
	const limit = 50 * time.Millisecond
	var slowest *probe
	var worst time.Duration
	for _, p := range allProbes() {
		best := p.send(t.Context()).took
		for try := 1; try < 20 && best > limit/10; try++ {
			best = min(best, p.send(t.Context()).took)
		}
		if best > worst {
			slowest, worst = p, best
		}
	}
	t.Logf("slowest: %s: %s", slowest, worst)
	if worst > limit && !raceDetector() {
		t.Errorf("want at most %s", limit)
	}
}

func raceDetector() bool {
	info, _ := debug.ReadBuildInfo()
	return slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func TestEmptyDevicesAreNotDecoded(t *testing.T) {
	for _, empty := range []string{"{},", "null,"} {
		p := probe{route: changeDevices.route, target: "/v1/networks/devices"}
		p.head, p.unit, p.count, p.tail = `{"devices":[`, empty, MaxDeviceChanges, "]}"
		o := p.send(t.Context())
		if o.refusal == nil || o.refusal.Why != "devices[0].address is missing" || o.read > 1024 {
			t.Errorf("%s: got %v after %d bytes", empty, o.refusal, o.read)
		}
	}
}

// earlierRelease is a source with texts that the gate refuses today.
type earlierRelease struct{ untouchable }

const storedPolicy = "a reaches b # \x1b[2K\n"

func (earlierRelease) ShowNetwork(_ context.Context, id vl2.NetworkID) (*Network, error) {
	if id != 1 {
		return &Network{}, nil
	}
	tags := []NetworkTag{{Name: strings.Repeat("x", 5000)}}
	return &Network{Name: "a\u202eb", Policy: storedPolicy, Tags: tags}, nil
}

func (earlierRelease) Devices(_ context.Context, _ vl2.NetworkID, _ string, yield func(*Device) error) error {
	return yield(&Device{Name: "c\u202ed"})
}

func (earlierRelease) ChangeNetwork(context.Context, *Change) (*Network, error) {
	return &Network{}, nil
}

func (earlierRelease) ChangeDevices(context.Context, *DeviceChanges) ([]Device, error) {
	return nil, nil
}

func TestStoredTextsStayEditable(t *testing.T) {
	stored, _ := earlierRelease{}.ShowNetwork(t.Context(), 1)
	policy := func(text string) *Change { return &Change{ID: 1, Policy: text} }
	device := func(name string) *DeviceChanges {
		return &DeviceChanges{Network: 1, Devices: []DeviceChange{{Address: 1, Name: name}}}
	}
	server := NewServer(earlierRelease{}, slog.New(slog.DiscardHandler))
	for name, c := range map[string]struct {
		request any
		refusal string
	}{
		"all settings are sent back": {&Change{ID: 1, NetworkSettings: stored.NetworkSettings}, ""},
		"to another network":         {&Change{ID: 2, NetworkSettings: stored.NetworkSettings}, "name has the control character U+202E"},
		"a sentence is added":        {policy("b reaches c\r\n" + storedPolicy), ""},
		"with a new escape":          {policy(storedPolicy + "b reaches c # \x1b[2K\n"), "policy has the control character U+001B in line 2"},
		"a device keeps its name":    {device("c\u202ed"), ""},
		"it gets another bad name":   {device("e\u202ef"), "devices[0].name has the control character U+202E"},
	} {
		r := changeNetwork.route
		if _, ok := c.request.(*DeviceChanges); ok {
			r = changeDevices.route
		}
		target, body := r.write(c.request)
		answer := httptest.NewRecorder()
		server.mux.ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), r.method, target, body))
		if (answer.Code == http.StatusOK) != (c.refusal == "") || !strings.Contains(answer.Body.String(), c.refusal) {
			t.Errorf("%s: got %d %.200s, want the refusal %q", name, answer.Code, answer.Body, c.refusal)
		}
	}
}

func TestOpenAPIShowsTheLimits(t *testing.T) {
	var file struct{ Components struct{ Schemas schemas } }
	if err := json.Unmarshal(OpenAPI(), &file); err != nil {
		t.Fatal(err)
	}
	change, devices := file.Components.Schemas["Change"].Properties, file.Components.Schemas["DeviceChanges"].Properties["devices"]
	got := []int{change["name"].MaxLength, change["tests"].Items.MaxLength, change["routes"].MaxItems, devices.MaxItems}
	if want := []int{vl2.MaxNameLen, 500, vl2.MaxRoutes, MaxDeviceChanges}; !slices.Equal(got, want) || !change["policy"].Multiline {
		t.Errorf("got %v, want %v and a policy of several lines", got, want)
	}
}

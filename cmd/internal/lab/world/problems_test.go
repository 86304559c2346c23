package world

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rootd/rootd/fsm/doctor"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/console"
	"github.com/rootd/rootd/transport/problem"
	"github.com/rootd/rootd/transport/wait"
)

// stage makes a member have one kind of problem. The stages are in problems_stages_test.go.
type stage struct {
	// run makes the cause in a world of its own, and calls find with a member that has the problem.
	run func(t *testing.T, find func(*host))
	// detect is in place of run, if a world cannot keep the problem in the status. It checks only the detector. The places are then
	// checked with an injected problem.
	detect func(t *testing.T, kind *problem.Kind)
	// whyNoEvent says why the cause keeps the leader from sending an event. The webhook is then checked with an injected problem.
	whyNoEvent string
}

// TestEachProblemIsInAllPlaces stages each declared problem, and finds it in status, doctor, the console, the metric and a webhook.
// With -v it names those that are injected.
func TestEachProblemIsInAllPlaces(t *testing.T) {
	all := stages()
	for _, kind := range problem.Kinds() {
		s, isStaged := all[kind]
		if !isStaged {
			t.Errorf("%s is declared, but not staged: add it to problems_stages_test.go", kind.Code)
			continue
		}
		if testing.Short() && kind != problem.WebhookFailing {
			continue
		}
		if s.run != nil {
			t.Run(kind.Code, func(t *testing.T) {
				s.run(t, func(h *host) {
					h.findProblem(kind)
					if s.whyNoEvent == "" {
						h.w.awaitProblemEvent(kind)
					}
				})
			})
		}
		if s.detect != nil {
			t.Run(kind.Code+",detector", func(t *testing.T) { s.detect(t, kind) })
		}
		if s.detect != nil || s.whyNoEvent != "" {
			t.Run(kind.Code+",injected", func(t *testing.T) {
				inWorld(t, 1, 1, nil, func(w *world) {
					h := w.hosts[0]
					h.restartWith(func(m *incarnation) {
						m.simulation.Problems = func() []problem.Problem { return kind.If("", "the test has injected this") }
					})
					h.findProblem(kind)
					w.awaitProblemEvent(kind)
				})
			})
		}
	}
}

// restartWith restarts the member of a host, and changes it before it is opened.
func (h *host) restartWith(prepare func(*incarnation)) *host {
	h.stop()
	h.prepare = prepare
	h.start()
	h.w.settle()
	return h
}

// status returns the status of the member, as rootctl gets it.
func (h *host) status() *admin.Status {
	h.w.Helper()
	c := h.adminClient()
	defer c.Close()
	s, err := c.Status(h.w.Context())
	if err != nil {
		h.w.Fatal(err)
	}
	return s
}

// awaitProblem returns a problem as soon as the status of the member lists it.
func (h *host) awaitProblem(kind *problem.Kind) problem.Problem {
	h.w.Helper()
	for end := time.Now().Add(5 * time.Minute); ; time.Sleep(time.Second) {
		all := h.status().ListProblems()
		if i := slices.IndexFunc(all, func(p problem.Problem) bool { return p.Is(kind) }); i >= 0 {
			return all[i]
		}
		if time.Now().After(end) {
			h.w.Fatalf("the status of %s lacks %s: %#v", h.name, kind.Code, all)
		}
	}
}

// awaitGlimpse makes a cause, and waits until a member has listed a problem that none had before.
func (w *world) awaitGlimpse(kind *problem.Kind, cause func()) {
	w.Helper()
	hosts := slices.Clone(w.hosts)
	isListed := func() bool {
		return slices.ContainsFunc(hosts, func(h *host) bool {
			l := h.running()
			return l != nil && l.problemTexts(kind) != nil
		})
	}
	if isListed() {
		w.Fatalf("%s is listed before its cause", kind.Code)
	}
	ctx, cancel := context.WithCancel(w.Context())
	defer cancel()
	var wasListed atomic.Bool
	w.ending.Go(func() { wasListed.Store(wait.Until(ctx, 5*time.Millisecond, isListed)) })
	cause()
	w.until("a member lists "+kind.Code, time.Minute, wasListed.Load)
}

// findProblem waits until the status lists a problem. Then doctor, the console and the metric must have it, too.
func (h *host) findProblem(kind *problem.Kind) {
	w := h.w
	w.Helper()
	w.Log(h.awaitProblem(kind).Text)
	isIt := func(f doctor.Finding) bool { return f.Code == kind.Code && f.Fix == kind.Fix }
	if found := h.doctorFindings(); !slices.ContainsFunc(found, isIt) {
		w.Errorf("doctor lacks %s: %+v", kind.Code, found)
	}
	if page := h.overview(); !strings.Contains(page, "<code>"+kind.Code+"</code>") {
		w.Errorf("the overview of the console lacks %s:\n%s", kind.Code, page)
	}
	if !h.hasProblemMetric(kind) {
		w.Errorf("rootd_problem lacks %s", kind.Code)
	}
}

// doctorFindings returns what rootctl doctor finds at the member. Without a planet, it sends no packets.
func (h *host) doctorFindings() []doctor.Finding {
	h.w.Helper()
	c := h.adminClient()
	defer c.Close()
	report, err := doctor.Examine(h.w.Context(), doctor.Options{Member: c})
	if err != nil {
		h.w.Fatal(err)
	}
	return report.Findings
}

// overview logs in to the console of the member, and returns its first page.
func (h *host) overview() string {
	h.w.Helper()
	ctx, cancel := context.WithCancel(h.w.Context())
	defer cancel()
	log := slog.New(slog.DiscardHandler)
	const address = "127.0.0.1:9996" // only the host name of the requests: nothing listens
	logins := console.NewLogins(console.Options{Address: netip.MustParseAddrPort(address), Session: time.Hour, ID: "test"}, log)
	server := console.NewServer(ctx, h.running().API(), logins, log)
	link, err := logins.OpenConsole(ctx, admin.ConsoleRequest{})
	if err != nil {
		h.w.Fatal(err)
	}
	login, page := httptest.NewRecorder(), httptest.NewRecorder()
	server.ServeHTTP(login, httptest.NewRequestWithContext(ctx, http.MethodGet, link.URL, nil))
	request := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/", nil)
	for _, cookie := range login.Result().Cookies() {
		request.AddCookie(cookie)
	}
	server.ServeHTTP(page, request)
	return page.Body.String()
}

// hasProblemMetric reports whether rootd_problem has a series for a kind that is not 0.
func (h *host) hasProblemMetric(kind *problem.Kind) bool {
	return regexp.MustCompile(`(?m)^rootd_problem\{code="` + kind.Code + `".* [1-9][0-9]*$`).Match(h.w.serveMetrics(h)())
}

// eventLog is the web server of all webhooks in a world. Two of its hosts take no events.
type eventLog struct {
	mu    sync.Mutex // guards taken
	taken []string   // the type of each event, followed by its code if it has one
}

func (l *eventLog) RoundTrip(q *http.Request) (*http.Response, error) {
	failures := map[string]int{"broken.example": http.StatusInternalServerError, "gone.example": http.StatusGone}
	if status := failures[q.URL.Host]; status != 0 {
		return &http.Response{StatusCode: status, Body: http.NoBody}, nil
	}
	var event struct {
		Type string
		Data struct{ Code string }
	}
	if err := json.NewDecoder(q.Body).Decode(&event); err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.taken = append(l.taken, strings.TrimSpace(event.Type+" "+event.Data.Code))
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

func (l *eventLog) events() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.taken)
}

// addWebhook adds a webhook for a host, and returns the log of the events that all webhooks get from now on.
func (w *world) addWebhook(host string, subjects ...string) *eventLog {
	w.Helper()
	log := new(eventLog)
	w.web.server.Store(new(http.RoundTripper(log)))
	q := &admin.NewWebhook{Name: host, URL: "https://" + host + "/", Secret: hookSecret, Subjects: subjects}
	if _, err := w.leader().Webhooks.AddWebhook(w.Context(), q); err != nil {
		w.Fatal(err)
	}
	return log
}

// awaitEvent waits until a webhook has taken an event.
func (w *world) awaitEvent(log *eventLog, event string) {
	w.Helper()
	w.until("a webhook gets "+event, 3*time.Minute, func() bool { return slices.Contains(log.events(), event) })
}

// awaitProblemEvent adds a webhook, and waits until it gets a problem.
func (w *world) awaitProblemEvent(kind *problem.Kind) {
	w.Helper()
	w.awaitEvent(w.addWebhook("hooks.example", admin.SubjectProblem), "problem.began "+kind.Code)
}

func codesOf(all []problem.Problem) (codes []string) {
	for _, p := range all {
		codes = append(codes, p.Code)
	}
	return codes
}

// A lost second cluster is also a silent root and a backup that fails.
func TestLostSecondClusterIsOneProblem(t *testing.T) {
	long(t)
	withClients(t, 1, []uint16{clientPort}, func(f *twoRoots) {
		f.connect()
		f.setBackups(nil)
		h, log := f.hosts[0], f.addWebhook("hooks.example", admin.SubjectProblem)
		time.Sleep(2 * time.Minute)
		usual, told := codesOf(h.status().ListProblems()), len(log.events())
		f.bob.hosts[0].kill()
		time.Sleep(3 * time.Minute)
		all := slices.DeleteFunc(h.status().ListProblems(), func(p problem.Problem) bool { return slices.Contains(usual, p.Code) })
		if len(all) != 1 || !all[0].Is(problem.SecondClusterDown) {
			t.Fatalf("new problems: %#v", all)
		}
		for _, consequence := range []string{"answers at none of its addresses", "backups from m1 to"} {
			if !strings.Contains(strings.Join(all[0].Details, "\n"), consequence) {
				t.Errorf("the details lack %q: %q", consequence, all[0].Details)
			}
		}
		f.bob.hosts[0].start()
		time.Sleep(3 * time.Minute)
		want := []string{"problem.began second-cluster-down", "problem.ended second-cluster-down"}
		if got := log.events()[told:]; !slices.Equal(got, want) {
			t.Errorf("events %q, want %q", got, want)
		}
	})
}

// Its empty state has no planet and no backups. The advice for those would replace the recovery key of the cluster.
func TestMemberWithoutStateAdvisesNothingFromIt(t *testing.T) {
	inWorld(t, 1, 1, nil, func(w *world) {
		h := w.addCutOffMember()
		time.Sleep(20 * time.Second)
		s := h.status()
		if got := codesOf(s.ListProblems()); !slices.Equal(got, []string{problem.CatchingUp.Code}) {
			t.Errorf("problems: %#v", s.ListProblems())
		}
		if all := slices.Concat(s.Notices, s.Backups); len(all) > 0 || strings.Contains(strings.Join(s.Problems, ""), "planet") {
			t.Errorf("sentences: %q, %q", s.Problems, all)
		}
		if b, err := h.running().Copies.BackupStatus(w.Context()); !errors.Is(err, admin.ErrUnavailable) {
			t.Errorf("backup status: %+v, %v", b, err)
		}
	})
}

func TestFailedDrillIsAnEventWithoutAStore(t *testing.T) {
	inWorld(t, 1, 1, nil, func(w *world) {
		w.setBackups(nil)
		log := w.addWebhook("hooks.example", admin.SubjectBackup)
		w.noteDrill("the archive is damaged")
		w.awaitEvent(log, "backup.failed")
		w.noteDrill("")
		w.awaitEvent(log, "backup.recovered")
	})
}

package world

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/rootd/rootd/cmd/internal/backup"
	"github.com/rootd/rootd/cmd/internal/lab/stored"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/fsm/replica"
	"github.com/rootd/rootd/scripts/testenv"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
)

const (
	dataOfLevel4 = "testdata/level4.tar.gz"
	dataOfLevel5 = "testdata/level5.tar.gz"
	dataOfLevel6 = "testdata/level6.tar.gz"
	dataOfLevel7 = "testdata/level7.tar.gz"
	dataOfLevel8 = "testdata/level8.tar.gz"
)

// releaseData is what make long NAME=release-data wrote: the directory of a killed member, and an archive of its last state.
type releaseData struct {
	dir   string
	key   snapshot.Key   // the member's recovery key
	meta  *snapshot.Meta // of the archive; the release computed its hash
	state *fsm.State     // in the archive
}

// TestDataOfLevel4 opens all that a release of feature level 4 stored. The member runs in virtual time, so today's date has no effect.
func TestDataOfLevel4(t *testing.T) {
	t.Parallel()
	t.Run("archive", func(t *testing.T) {
		data := unpackRelease(t, dataOfLevel4)
		var kinds []string
		for _, d := range data.state.Documents {
			kind, _, _ := strings.Cut(d.Name, " ") // invitations are spread over numbered documents
			kinds = append(kinds, kind)
		}
		want := []string{
			"API", "acme", "backup", "backup.drill", "backup.file", "certificates", "geo", "invitations", "pages", "partner", "sign-in",
			"upstream", "webhooks",
		}
		if diff := cmp.Diff(want, kinds); diff != "" {
			t.Errorf("documents (-want +got):\n%s", diff)
		}
		if level, format := data.state.Feature(), data.meta.StateFormat; level != 4 || format != 6 {
			t.Errorf("feature level %d, state format %d; want 4 and 6", level, format)
		}
	})
	t.Run("log", func(t *testing.T) { unpackRelease(t, dataOfLevel4).checkLog(t) })
	t.Run("backups", func(t *testing.T) { unpackRelease(t, dataOfLevel4).checkBackups(t, datadir.DirBackups) })
	t.Run("start a minute later", func(t *testing.T) {
		unpackRelease(t, dataOfLevel4).startAfter(t, time.Minute, func(h *host) {
			h.checkLastingData()
			h.checkExpiringData()
		})
	})
	t.Run("start with an expired member certificate", func(t *testing.T) {
		const pause = 45 * 24 * time.Hour // after 60 days, the member would contact the ACME CA, which is not part of the world
		unpackRelease(t, dataOfLevel4).startAfter(t, pause, (*host).checkLastingData)
	})
	// The members are neighbours, so the leader dies while the entry is on its way, before it is sent, and after it is applied.
	moments := []time.Duration{3 * time.Millisecond, 0, time.Second}
	if testing.Short() {
		moments = moments[:1]
	}
	for _, killAfter := range moments {
		t.Run(fmt.Sprint("finalize, and kill the leader after ", killAfter), func(t *testing.T) {
			unpackRelease(t, dataOfLevel4).startAfter(t, time.Minute, func(h *host) { h.w.finalizeAndKill(killAfter) })
		})
	}
}

// TestDataOfLevel5 opens all that a release of feature level 5 stored. That adds records, a policy, gateways, grants, accounts, and a
// sealed store.
func TestDataOfLevel5(t *testing.T) {
	t.Parallel()
	t.Run("archive", func(t *testing.T) {
		data := unpackRelease(t, dataOfLevel5)
		if level, format := data.state.Feature(), data.meta.StateFormat; level != 5 || format != 7 {
			t.Errorf("feature level %d, state format %d; want 5 and 7", level, format)
		}
		if unreadable := new(records.Checker).ListProblems(data.state); len(unreadable) > 0 {
			t.Errorf("records that this version cannot read: %v", unreadable)
		}
	})
	t.Run("log", func(t *testing.T) { unpackRelease(t, dataOfLevel5).checkLog(t) })
	t.Run("backups", func(t *testing.T) { unpackRelease(t, dataOfLevel5).checkBackups(t, datadir.DirBackups) })
	t.Run("store", func(t *testing.T) { unpackRelease(t, dataOfLevel5).checkBackups(t, "../store") })
	t.Run("start a minute later, finalize, and restart", func(t *testing.T) {
		unpackRelease(t, dataOfLevel5).startAfter(t, time.Minute, func(h *host) {
			check := func() {
				h.checkLastingData()
				h.checkExpiringData()
				h.checkDataOfLevel5()
			}
			check()
			h.mustPropose(&fsm.Set{Key: "feature_level", Value: fmt.Sprint(build.FeatureLevel)})
			check()
			h.kill()
			h.start()
			h.w.settle()
			check()
		})
	})
}

// TestDataOfLevel6 adds owners, notes, watches, next hops, the authors of grants, and the details of the audit log.
func TestDataOfLevel6(t *testing.T) { checkEveryField(t, dataOfLevel6, 6) }

// TestDataOfLevel7 adds sites, rights that have ended, and the owners of tokens.
func TestDataOfLevel7(t *testing.T) { checkEveryField(t, dataOfLevel7, 7) }

// TestDataOfLevel8 adds blocks that keep a device's state, people with tags and ends, shared addresses, split DNS, and certificates.
func TestDataOfLevel8(t *testing.T) { checkEveryField(t, dataOfLevel8, 8) }

// checkEveryField opens data that has a list of its fields. It must find each of them in the archive. A member that starts from the data
// must keep what operators have set, also through each finalization and a restart.
func checkEveryField(t *testing.T, file string, level uint16) {
	t.Helper()
	t.Parallel()
	t.Run("archive", func(t *testing.T) {
		data := unpackRelease(t, file)
		if got := data.state.Feature(); got != level {
			t.Errorf("feature level %d, want %d", got, level)
		}
		wantFields(t, "the archive", data.state, data.fields(t))
		if unreadable := new(records.Checker).ListProblems(data.state); len(unreadable) > 0 {
			t.Errorf("records that this version cannot read: %v", unreadable)
		}
	})
	t.Run("log", func(t *testing.T) { unpackRelease(t, file).checkLog(t) })
	t.Run("backups", func(t *testing.T) { unpackRelease(t, file).checkBackups(t, datadir.DirBackups) })
	t.Run("store", func(t *testing.T) { unpackRelease(t, file).checkBackups(t, "../store") })
	t.Run("start a minute later, finalize, and restart", func(t *testing.T) {
		data := unpackRelease(t, file)
		lasting := data.fields(t)
		maps.DeleteFunc(lasting, func(place, _ string) bool { return changesByItself.MatchString(place) })
		data.startAfter(t, time.Minute, func(h *host) {
			check := func(when string) {
				wantFields(h.w.T, when, h.running().Cluster.View().State(), lasting)
				h.checkLastingData()
				h.checkExpiringData()
				h.checkDataOfLevel5()
			}
			check("after the start")
			for next := level + 1; next <= build.FeatureLevel; next++ {
				h.mustPropose(&fsm.Set{Key: "feature_level", Value: fmt.Sprint(next)})
				check(fmt.Sprint("at feature level ", next))
			}
			h.kill()
			h.start()
			h.w.settle()
			check("after a restart")
		})
	})
}

// changesByItself matches the fields that a member changes when it runs at another address, at a later time or with a higher level.
var changesByItself = regexp.MustCompile(`^(State\.(Index|Time|HealthTime|Counters|Voters|Backups)|Settings\[feature_level|` +
	`State\.Members\[0\]\.(Address|Endpoints|Epoch|Feature|Health|LastReport|Planet4|Up|Version)|` +
	`Records\[(last-seen|last-seen\.ledger|webhooks\.queue)/)`)

// fields returns the list that was written with the data.
func (d *releaseData) fields(t *testing.T) (values map[string]string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(d.dir, "..", stored.File))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &values); err != nil || len(values) == 0 {
		t.Fatalf("%s has %d values, %v", stored.File, len(values), err)
	}
	return values
}

func wantFields(t *testing.T, where string, state *fsm.State, want map[string]string) {
	t.Helper()
	if lost := stored.Of(state).Lost(want); len(lost) > 0 {
		t.Errorf("%s: %d stored values are lost:\n%s", where, len(lost), strings.Join(lost, "\n"))
	}
}

func (h *host) checkDataOfLevel5() {
	w := h.w
	c := h.adminClient()
	defer c.Close()
	wantInAnswer(w, "policy", c.Networks, "staff reaches printer on tcp/9100", "tag role is staff or guest")
	wantInAnswer(w, "gateways", c.Networks, "192.168.7.0/24", `"pi1"`, `"pi2"`)
	wantInAnswer(w, "accounts", c.People, `"subject":"ann"`, `"subject":"ben"`, `"eve@example.net","devices":0,"authorized":0,"barred":true`)
	for name, grant := range map[string]string{
		"ann-laptop": `"kind":"sign-in","from":"ann@example.net"`, "ben-laptop": `"kind":"sign-in","from":"ben@example.net"`,
		"phone": `"kind":"invitation"`, "desk": `"kind":"by-hand"`,
	} {
		find := func(ctx context.Context) (*admin.FoundDevices, error) {
			named, err := c.FindDevices(ctx, &admin.DeviceQuery{Search: name})
			if err != nil || len(named.Devices) != 1 {
				return named, err
			}
			return c.FindDevices(ctx, &admin.DeviceQuery{Search: named.Devices[0].Address.String()}) // only this answer has grants
		}
		wantInAnswer(w, "device "+name, find, `"authorized":true`, grant)
	}
}

// unpackRelease unpacks the data, verifies the archive and opens its secrets.
func unpackRelease(t *testing.T, file string) *releaseData {
	t.Helper()
	top := t.TempDir()
	unpack := exec.CommandContext(t.Context(), testenv.Program(t, "tar"), "--no-same-owner", "-xzf", file, "-C", top)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("unpack %s: %v\n%s", file, err, out)
	}
	data := &releaseData{dir: filepath.Join(top, "data")}
	keyText, err := os.ReadFile(filepath.Join(data.dir, datadir.FileRecoveryKey))
	if err != nil {
		t.Fatal(err)
	}
	data.key, err = snapshot.ParseKey(string(keyText))
	if err != nil {
		t.Fatal(err)
	}
	archive, closer, err := snapshot.Read(filepath.Join(top, "archive.rootd"))
	if err != nil {
		t.Fatal(err)
	}
	defer closer.Close()
	keepState := func(s *fsm.State) error {
		data.state = s
		return nil
	}
	if err := archive.Peers(keepState, nil); err != nil {
		t.Fatalf("verify the archive: %v", err)
	}
	secrets, err := archive.OpenSecrets(data.key)
	if err != nil {
		t.Fatal(err)
	}
	if secrets.Identity == nil || secrets.Authority == nil || secrets.PlanetKey == nil {
		t.Fatalf("the archive lacks a secret; it lists %+v", archive.Meta().Secrets)
	}
	data.meta = archive.Meta()
	return data
}

// checkLog replays the snapshot, raft.db and the journal. The result must be the release's state, bit for bit.
func (d *releaseData) checkLog(t *testing.T) {
	machine, err := fsm.New(fsm.Options{})
	if err != nil {
		t.Fatal(err)
	}
	survey, err := replica.Examine(replica.Options{Dir: filepath.Join(d.dir, datadir.DirRaft), FSM: machine})
	if err != nil {
		t.Fatal(err)
	}
	if survey.Snapshot == 0 || survey.Last <= survey.Snapshot {
		t.Errorf("the log has %+v, want a snapshot and later entries", survey)
	}
	state := machine.View().State()
	if hash := state.Hash().String(); state.Index != d.meta.Index || hash != d.meta.StateHash {
		t.Errorf("index %d, state hash %s; want %d, %s", state.Index, hash, d.meta.Index, d.meta.StateHash)
	}
}

// checkBackups loads the latest moment of a copy: an archive, and the changes after it. The path is relative to the data directory.
func (d *releaseData) checkBackups(t *testing.T, path string) {
	keys := func() ([]age.Identity, error) { return d.key.Identities(), nil }
	moment, err := backup.Load(t.Context(), backup.Request{
		Place: backup.InDirectory(filepath.Join(d.dir, path), keys),
		Note:  func(string) {},
		Secrets: func(a *snapshot.Archive) (snapshot.Secrets, error) {
			secrets, err := a.OpenSecrets(d.key)
			if err != nil {
				return snapshot.Secrets{}, err
			}
			return *secrets, nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if moment.Changes == 0 || len(moment.Skipped) > 0 {
		t.Errorf("%d changes applied, archives skipped: %v; want some changes, and no skipped archive", moment.Changes, moment.Skipped)
	}
	if got, want := moment.State().Contents(), d.state.Contents(); got != want {
		t.Errorf("contents %s, want %s", got, want)
	}
	if diff := cmp.Diff(d.state.Documents, moment.State().Documents); diff != "" {
		t.Errorf("documents (-want +got):\n%s", diff)
	}
	if got, want := moment.State().Mark(), d.state.Mark(); got != want {
		t.Errorf("networks, records or settings differ: mark %x, want %x", got, want)
	}
}

// startAfter starts the member some time after it was killed, and calls check when it leads.
func (d *releaseData) startAfter(t *testing.T, pause time.Duration, check func(*host)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(d.meta.Created.Add(pause)))
		w := newWorld(t, newEarth(t, 1), d.meta.Cluster.Name, 0)
		defer w.stopAll()
		h := w.hostAt(1)
		h.w, h.dir, h.logs = w, d.dir, new(tail)
		h.place = w.place(0, true, h.v4, h.v6)
		w.hosts = append(w.hosts, h)
		h.start()
		w.settle()
		check(h)
	})
}

// finalizeAndKill grows the cluster to three members, and kills its leader while that raises the feature level. At any moment, a member
// must have either all documents or none, and the same records.
func (w *world) finalizeAndKill(after time.Duration) {
	w.addMember(0)
	w.addMember(0)
	w.settle()
	before := w.leader().Cluster.View().State()
	checkWhole := func(h *host) {
		now := h.running().Cluster.View().State()
		want := len(before.Documents)
		if now.Feature() >= fsm.RecordsLevel {
			want = 0
		}
		if len(now.Documents) != want {
			w.Errorf("%s has %d documents at feature level %d, want %d", h.name, len(now.Documents), now.Feature(), want)
		}
		isUpstream := func(d admin.RecordDiff) bool { return d.Collection == records.ForeignPlanet.Name }
		if changed := slices.DeleteFunc(records.Compare(before, now, 0).Listed, isUpstream); len(changed) > 0 {
			w.Errorf("%s has other records at feature level %d: %+v", h.name, now.Feature(), changed)
		}
		anySpeaker := cmpopts.IgnoreFields(records.Upstream{}, "Speaker") // the role leaves a member that is killed
		upstreamIn := func(s *fsm.State) *records.Upstream { return records.ForeignPlanet.Read(records.In(s)) }
		if diff := cmp.Diff(upstreamIn(before), upstreamIn(now), anySpeaker); diff != "" {
			w.Errorf("%s has another upstream at feature level %d (-before +now):\n%s", h.name, now.Feature(), diff)
		}
	}

	finalize := &fsm.Set{Key: "feature_level", Value: fmt.Sprint(fsm.RecordsLevel)}
	leader := w.hosts[slices.IndexFunc(w.hosts, func(h *host) bool { return h.running() == w.leader() })]
	dying := leader.running()
	w.ending.Go(func() { _, _ = dying.Cluster.Propose(w.Context(), finalize) }) // it may be lost
	time.Sleep(after)
	leader.kill()
	w.until("the killed leader is down, and no speaker", time.Minute, func() bool {
		state, killed := w.leader().Cluster.View().State(), dying.Cluster.ID()
		return state.StatusOf(killed) == fsm.StatusDown && records.ForeignPlanet.Read(records.In(state)).Speaker != killed
	})
	leader.start()
	w.settle()
	w.logEvent("feature level after the leader's death: %d", w.leader().Cluster.View().State().Feature())
	for _, h := range w.hosts {
		checkWhole(h)
	}

	leader.mustPropose(finalize)
	for _, h := range w.hosts {
		h.kill()
	}
	w.startAll()
	w.settle()
	for _, h := range w.hosts {
		checkWhole(h)
		h.checkExpiringData()
	}
	w.haveOneState()
	w.hosts[0].checkLastingData()
}

// checkLastingData checks the data that does not expire, as operators see it.
func (h *host) checkLastingData() {
	w := h.w
	c := h.adminClient()
	defer c.Close()
	wantInAnswer(w, "networks", c.Networks, `"name":"home"`, `"name":"office"`, "10.0.0.7", "drop dport 23")
	devices := func(ctx context.Context) (*admin.FoundDevices, error) {
		return c.FindDevices(ctx, &admin.DeviceQuery{})
	}
	wantInAnswer(w, "devices", devices, `"laptop"`, "8a00000002", "8a00000003")
	wantInAnswer(w, "access", c.Access, "8b00000001")
	wantInAnswer(w, "settings", c.Settings, `"value":"5h0m0s"`)
	wantInAnswer(w, "pages", c.Pages, "zt.example.test", "/dir")
	wantInAnswer(w, "sign-in", c.SignInStatus, "/oidc", "example.net")
	wantInAnswer(w, "webhooks", c.Webhooks, `"chat"`)
	wantInAnswer(w, "geo", c.GeoStatus, "GeoLite2-City")
	wantInAnswer(w, "upstream", c.Upstream, `"planet"`)
	wantInAnswer(w, "backups", c.BackupStatus, `"on":true`, `"last":9`, `"drill":{`)
	wantInAnswer(w, "second cluster", c.Fleet, `"bob"`)
	if _, err := c.SetSetting(w.Context(), "max_peers", "123456"); err != nil {
		w.Errorf("the member accepts no change: %v", err)
	}
}

func (h *host) checkExpiringData() {
	w := h.w
	c := h.adminClient()
	defer c.Close()
	wantInAnswer(w, "API tokens", c.APITokens, `"monitor"`, `"late"`)
	wantInAnswer(w, "join tokens", c.Tokens, "five machines")
	wantInAnswer(w, "certificate of the pages", c.Pages, `"certificate_until"`)
	networks, err := c.Networks(w.Context())
	home := slices.IndexFunc(networks, func(n admin.Network) bool { return n.Name == "home" })
	if err != nil || home < 0 {
		w.Fatalf("networks: %+v, %v; want home among them", networks, err)
	}
	invitations := func(ctx context.Context) ([]admin.Invitation, error) { return c.Invitations(ctx, networks[home].ID) }
	wantInAnswer(w, "invitations", invitations, "for Ben")
}

// wantInAnswer checks that the JSON of an answer contains some texts.
func wantInAnswer[T any](w *world, what string, get func(context.Context) (T, error), texts ...string) {
	w.Helper()
	answer, err := get(w.Context())
	if err != nil {
		w.Errorf("%s: %v", what, err)
		return
	}
	encoded, err := json.Marshal(answer)
	if err != nil {
		w.Fatal(err)
	}
	for _, text := range texts {
		if !strings.Contains(string(encoded), text) {
			w.Errorf("%s: want %s in %s", what, text, encoded)
		}
	}
}

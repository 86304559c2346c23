package backup

import (
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
)

func TestJudge(t *testing.T) {
	created := time.Unix(1000, 0)
	for name, c := range map[string]struct {
		change func(archive *makeup, s *standard)
		want   fitness
	}{
		"nothing differs":          {func(*makeup, *standard) {}, fitness{}},
		"a member has joined":      {func(_ *makeup, s *standard) { s.next.members = "1 2" }, fitness{due: true}},
		"the cluster signs now":    {func(a *makeup, _ *standard) { a.signed = false }, fitness{due: true}},
		"the store is sealed now":  {func(_ *makeup, s *standard) { s.next.sealed = true }, fitness{due: true}},
		"a wrong state came later": {func(_ *makeup, s *standard) { s.wrongUntil = created.Add(time.Second) }, fitness{due: true}},
		"a wrong state came first": {func(_ *makeup, s *standard) { s.wrongUntil = created.Add(-time.Second) }, fitness{}},
		"there is a new key":       {func(_ *makeup, s *standard) { s.next.keys = "new" }, fitness{true, defectKeys}},
		"the CA was rotated":       {func(a *makeup, _ *standard) { a.authority = "old" }, fitness{true, defectFormerCA}},
		"the archive lacks the CA": {func(a *makeup, _ *standard) { a.authority = "" }, fitness{true, defectFormerCA}},
		"the member lacks the CA":  {func(_ *makeup, s *standard) { s.next.authority = "" }, fitness{}},
		"both lack the CA":         {func(a *makeup, s *standard) { a.authority, s.next.authority = "", "" }, fitness{false, defectNoCA}},
		"the member lacks the new CA": {
			func(a *makeup, s *standard) { a.authority, s.next.authority = "old", "" }, fitness{false, defectNoCA},
		},
		"the archive lacks the planet's key": {func(a *makeup, _ *standard) { a.planetKey = "" }, fitness{due: true}},
		"the member lacks the planet's key":  {func(_ *makeup, s *standard) { s.next.planetKey = "" }, fitness{}},
		"no recipients are configured":       {func(a *makeup, s *standard) { *a, s.next = makeup{}, makeup{} }, fitness{}},
	} {
		archive := makeup{members: "1", keys: "key", authority: "ca", planetKey: "planet", secrets: true, signed: true}
		s := standard{next: archive, authority: "ca"}
		c.change(&archive, &s)
		if got := s.judge(archive, created); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// newKey seals the archives to a new key from the next start on, as an edit of rootd.toml does, and returns that key.
func (r *rig) newKey() snapshot.Key {
	r.Helper()
	id, err := age.GenerateX25519Identity()
	if err != nil {
		r.Fatal(err)
	}
	r.seal, err = snapshot.SealTo(id.Recipient().String())
	if err != nil {
		r.Fatal(err)
	}
	key, err := snapshot.ParseKey(id.String())
	if err != nil {
		r.Fatal(err)
	}
	return key
}

// newCA gives the cluster a new CA from the next start on.
func (r *rig) newCA() {
	r.Helper()
	var err error
	r.ca, err = pki.NewAuthority(pki.ClusterID{7}, "alice", time.Now())
	if err != nil {
		r.Fatal(err)
	}
}

// loadWith loads the latest moment with a recovery key alone, and returns the fingerprint of the CA that it brings back, or "".
func (r *rig) loadWith(key snapshot.Key) (m *Moment, authority string) {
	r.Helper()
	q := r.request(r.unsealed(r.place))
	q.Secrets = func(a *snapshot.Archive) (snapshot.Secrets, error) {
		secrets, err := a.OpenSecrets(key)
		if err != nil {
			return snapshot.Secrets{}, err
		}
		return *secrets, nil
	}
	m, err := Load(r.Context(), q)
	if err != nil {
		r.Fatal(err)
	}
	if m.Secrets.Authority != nil {
		authority = m.Secrets.Authority.Fingerprint().String()
	}
	return m, authority
}

func TestRestartForgetsNoDueArchive(t *testing.T) {
	for name, change := range map[string]func(*rig, *snapshot.Key){
		"a new key":    func(r *rig, key *snapshot.Key) { *key = r.newKey() },
		"a new CA":     func(r *rig, _ *snapshot.Key) { r.newCA() },
		"a new member": func(r *rig, _ *snapshot.Key) { r.do(&fsm.MemberUp{ID: 2, Name: "m2"}) },
	} {
		t.Run(name, func(t *testing.T) {
			inRig(t, func(r *rig) {
				key := r.newKey()
				r.newCA()
				r.startAndWait()
				r.kill()
				change(r, &key)
				r.start()
				r.wantNoWarning() // it waits for the archive
				r.pass(metered.idle)
				m, authority := r.loadWith(key)
				if members := len(m.State().Members); authority != r.authority() || members != len(r.state().Members) {
					r.Errorf("the restore has the CA %q and %d members", authority, members)
				}
				if archives := r.disk.names("archives/"); len(archives) != 2 || r.copier().archiver.Status().Backups != 1 {
					r.Errorf("want one new archive: %v", archives)
				}
			})
		})
	}
}

func TestNewKeyRestoresOnlyLaterMoments(t *testing.T) {
	inRig(t, func(r *rig) {
		r.every = time.Minute
		r.newKey()
		r.newCA()
		r.startAndWait()
		r.work(5, r.every)
		if status := r.copier().checkNow(r.Context()); status.FormerKey || !status.RestorableFrom.Before(status.Archive) {
			r.Errorf("with one key, the status is %+v", status)
		}
		r.stop()
		changed := time.Now().Truncate(time.Second)
		r.newKey()
		r.startAndWait()
		r.work(5, r.every)
		status := r.copier().checkNow(r.Context())
		from, notes := status.RestorableFrom, limits([]admin.BackupCopy{status})
		if from.Before(changed) || !from.Before(status.Archive) || len(notes) != 1 {
			r.Errorf("with a new key since %v, the status is %+v", changed, status)
		}
	})
}

func TestMemberWithoutTheKeyOfTheCA(t *testing.T) {
	inRig(t, func(r *rig) {
		r.every = time.Minute
		r.setPolicy(func(p *Policy) { p.History = 2 * r.every })
		key := r.newKey()
		r.newCA()
		r.startAndWait()
		r.stop()
		r.lacksCA = true
		r.startAndWait()
		r.wantNoWarning() // the archive in the store still has the key

		r.change(10*r.every + r.every/2) // longer than the history
		status := r.copier().checkNow(r.Context())
		if !strings.Contains(status.Problem, "ca.key") || len(r.reported()) == 0 || bestOf([]admin.BackupCopy{status}) != nil {
			r.Errorf("the status is %+v, and the member reports %q", status, r.reported())
		}
		if archives := r.disk.names("archives/"); len(archives) > 6 {
			r.Errorf("old archives are not removed: %v", archives)
		}
		if m, authority := r.loadWith(key); authority != r.authority() || m.State().Mark() != r.state().Mark() {
			r.Errorf("the restore has the CA %q, and ends at index %d", authority, m.State().Index)
		}

		r.stop()
		r.newCA()
		r.startAndWait()
		if _, authority := r.loadWith(key); authority != "" {
			r.Errorf("after a rotation, the restore brings back the CA %s", authority)
		}

		r.stop()
		r.lacksCA = false
		r.start()
		r.wantNoWarning()
	})
}

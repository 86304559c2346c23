package e2e_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/host/procs"
	"github.com/rootd/rootd/fsm/datadir"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/pki"
	"github.com/rootd/rootd/transport/vl1"
)

// rotated replaces the CA in three steps. No step starts while a member is down. A member is killed between the steps, and the rotation
// resumes where it stopped. The cluster keeps writing its log throughout.
func (f *fleet) rotated(planet *vl1.World, _ *device) {
	ctx := deadline(f.T)
	leader := f.leader(0, "")
	victim := (leader + 1) % 3
	ann := f.operator(leader, leader, "ann", false)
	if _, err := f.Admin(leader).RotateCA(ctx, admin.RotateOptions{Begin: true}); !errors.Is(err, admin.ErrRefused) || !strings.Contains(err.Error(), "less than a day ago") {
		f.Errorf("rotation of a new CA was not refused as expected: %v", err)
	}
	before, err := f.Admin(victim).CAStatus(ctx)
	if err != nil || len(before.CAs) != 1 || before.Step != admin.CAStepNone || len(before.Members) != 3 {
		f.Fatalf("%+v, %v", before, err)
	}
	old := before.CAs[0].Fingerprint

	steps := []string{}
	o := admin.RotateOptions{Begin: true, Force: true}
	for range 4 {
		var st *admin.CAStatus
		eventually(f.T, "a step of the rotation", func() bool { // members wait briefly before they redial one that refused a connection
			if st, err = f.Admin(leader).RotateCA(ctx, o); err != nil {
				f.Log(err)
			}
			return err == nil
		})
		steps = append(steps, st.Step)
		if st.Step == admin.CAStepNone {
			break
		}
		o = admin.RotateOptions{}
		f.Members[victim].Kill()
		if _, err := f.Admin(leader).RotateCA(ctx, o); !errors.Is(err, admin.ErrRefused) || !strings.Contains(err.Error(), f.name(victim)) {
			f.Errorf("step with a member down was not refused as expected: %v", err)
		}
		f.start(victim)
		if err := f.Members[victim].WaitReady(ctx); err != nil {
			f.Fatal(err)
		}
		d := f.device(17+len(steps), planet, victim) // the log still replicates new peers
		d.hello(f.T)
		waitKnown(f.T, f.Members[leader], d.id.Address)
	}
	if got, want := strings.Join(steps, " "), "renew forget "; got != want {
		f.Errorf("steps %q, want %q", got, want)
	}
	st, err := f.Admin(victim).CAStatus(ctx)
	if err != nil || len(st.CAs) != 1 || st.CAs[0].Fingerprint == old || st.Step != admin.CAStepNone {
		f.Fatalf("%+v, %v", st, err)
	}
	now := st.CAs[0].Fingerprint
	for i, m := range st.Members {
		if m.Certificate != now || len(m.Trusts) != 1 || m.Trusts[0] != now || m.Signs != now {
			f.Errorf("%+v", m)
		}
		dir, err := datadir.Read(f.Members[i].DataDir)
		if err != nil {
			f.Fatal(err)
		}
		if dir.Authority.Fingerprint().String() != now || dir.Keys.Credential.Self().CA.String() != now || len(dir.Keys.Bundle.Fingerprints()) != 1 {
			f.Errorf("on the disk of %s: %v, %v", m.Name, dir.Authority, dir.Keys.Credential)
		}
		if _, err := os.Stat(filepath.Join(f.Members[i].DataDir, datadir.FileCANext)); !errors.Is(err, os.ErrNotExist) {
			f.Errorf("%s still has the file of the next CA key: %v", m.Name, err)
		}
	}
	if st, err := f.Admin(victim).RotateCA(ctx, admin.RotateOptions{}); err != nil || st.Step != admin.CAStepNone || st.CAs[0].Fingerprint != now {
		f.Errorf("rotation repeated after it had finished: %+v, %v", st, err)
	}
	// Certificates of the old CA are rejected, and new certificates are accepted.
	ann.Close()
	if _, err := ann.Status(ctx); err == nil {
		f.Error("an operator's certificate of the old CA is still accepted")
	}
	again := f.operator(leader, victim, "ann", false)
	eventually(f.T, "a new operator is accepted", func() bool { _, err := again.Status(ctx); return err == nil })
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")

	// With all members up, no step fails, although members close connections that were made with certificates of the old CA.
	for range 20 {
		for o := (admin.RotateOptions{Begin: true, Force: true}); ; o = (admin.RotateOptions{}) {
			st, err := f.Admin(leader).RotateCA(ctx, o)
			if err != nil {
				f.Fatal(err)
			}
			if st.Step == admin.CAStepNone {
				break
			}
		}
	}
}

// TestExpiredCertificates: all members were off until their certificates had expired, and only the first one has the CA's key. The
// others report the problem in their status until the first one is back. Then the cluster recovers without any command.
func TestExpiredCertificates(t *testing.T) {
	if testing.Short() {
		t.Skip("builds and starts processes")
	}
	t.Parallel()
	b := binaries{procs.Build(t, "../../../rootd")}
	f := newFleet(t, b.rootd())
	f.Grow()
	f.Grow()
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	for i, m := range f.Members {
		m.Kill()
		dir, err := datadir.Open(m.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		expire(t, dir)
		if err := dir.Close(); err != nil {
			t.Fatal(err)
		}
		if i > 0 {
			if err := os.Remove(filepath.Join(m.DataDir, datadir.FileCAKey)); err != nil {
				t.Fatal(err)
			}
		}
	}
	f.start(1)
	f.start(2)
	eventually(t, "status names the problem", func() bool {
		st, err := f.Admin(1).Status(t.Context())
		return err == nil && slices.ContainsFunc(st.Problems, func(s string) bool {
			return strings.Contains(s, "certificate expired") && strings.Contains(s, datadir.FileCAKey)
		})
	})
	f.start(0)
	f.WaitMembers("m1 up voter", "m2 up voter", "m3 up voter")
	if _, err := f.Admin(1).CreateToken(deadline(t), admin.TokenRequest{Note: "m4"}); err != nil {
		t.Error(err)
	}
	eventually(t, "status names no problem with certificates", func() bool {
		st, err := f.Admin(1).Status(t.Context())
		return err == nil && !slices.ContainsFunc(st.Problems, func(s string) bool { return strings.Contains(s, "certificate") })
	})
}

// expire replaces a member's certificate with one that has expired.
func expire(t *testing.T, dir *datadir.Dir) {
	t.Helper()
	k := dir.Keys
	request, err := pki.NewRequest(k.Credential.Key())
	if err != nil {
		t.Fatal(err)
	}
	chain, err := dir.Authority.Sign(request, k.Credential.Self().Member, time.Now().Add(-30*time.Minute), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	if k.Credential, err = pki.NewCredential(k.Credential.Key(), chain); err != nil {
		t.Fatal(err)
	}
	if err := dir.SaveKeys(k); err != nil {
		t.Fatal(err)
	}
}

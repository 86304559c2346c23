package fsm_test

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl2"
)

const (
	oneHour  = int64(3_600_000)
	twoYears = 2 * 365 * 24 * oneHour
)

// timedMachine returns a machine at the level of clock corrections, with a network.
func timedMachine(t *testing.T) (*machine, vl2.NetworkID) {
	m, id := newMachine(t), vl2.MakeNetworkID(bootstrap().Root.Address, 1)
	m.must(&fsm.Set{Key: "feature_level", Value: "4"})
	m.must(&fsm.Network{Op: network.NetworkCreate, To: network.Network{ID: id}})
	return m, id
}

func setAuthorized(id vl2.NetworkID, yes bool) fsm.Command {
	to := network.Device{Network: id, Address: 1, Authorized: yes}
	return fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized, To: to}}}
}

// TestSetClockBack: the log was two years ahead. Afterwards no date is in the future, and the time of certificates has not gone back.
func TestSetClockBack(t *testing.T) {
	m, id := timedMachine(t)
	m.now += twoYears
	m.must(fsm.Changes{{Address: 7, HasKey: true, Key: vl1.PublicKey{7}}})
	m.must(&fsm.SetMany{By: "me", Settings: []fsm.KeyValue{{Key: "keep_alive", Value: "5h"}}})
	m.must(&fsm.Audit{Records: []fsm.AuditRecord{{By: "me", What: "something"}}})
	m.must(&fsm.SetAccess{Rules: []fsm.AccessRule{{Address: 7, Verdict: fsm.AccessAllow}}})
	m.must(setAuthorized(id, true))
	m.must(token(2, m.now))
	before := m.View().State()
	m.must(&fsm.SetClock{Offset: -twoYears})

	s := m.View().State()
	d, _ := s.Networks.Device(id, 1)
	for name, date := range map[string]int64{
		"log": s.Time, "history": s.History[0].Time, "audit": s.Audit.Records[0].Time, "access": s.Access.Rules[0].Since,
		"device": d.AuthorizedAt, "token": s.Tokens[0].Expires - oneHour,
	} {
		if date != began {
			t.Errorf("date of the %s: %d, want %d", name, date, began)
		}
	}
	if seen := m.peer(7).LastSeen; seen != s.Seconds() {
		t.Errorf("peer last seen at %d, the log is at %d", seen, s.Seconds())
	}
	if s.CertificateTime() != before.CertificateTime() || before.History[0].Time != m.now {
		t.Errorf("certificates at %d after %d; the earlier state has the date %d",
			s.CertificateTime(), before.CertificateTime(), before.History[0].Time)
	}
	m.must(token(3, began))
	m.must(setAuthorized(id, false))
	if d, _ = m.View().State().Networks.Device(id, 1); d.VoidUntil < network.Horizon(before.CertificateTime()) {
		t.Errorf("a revocation up to %d does not cover certificates of %d", d.VoidUntil, before.CertificateTime())
	}

	frozen, err := m.Freeze()
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Release()
	var snapshot bytes.Buffer
	restored := newFSM(t)
	if err := errors.Join(frozen.Write(&snapshot), restored.Restore(io.NopCloser(&snapshot))); err != nil {
		t.Fatal(err)
	}
	if got, want := restored.View().State().Offsets, s.Offsets; got != want || restored.Hash() != m.Hash() {
		t.Errorf("a snapshot has the offsets %+v, want %+v and the same hash", got, want)
	}
}

// TestSetClockPassesNoTime: a correction forward does not age what is kept for a time.
func TestSetClockPassesNoTime(t *testing.T) {
	m, id := timedMachine(t)
	m.must(setAuthorized(id, true))
	m.must(setAuthorized(id, false))
	key := fsm.Key{ID: [16]byte{1}}
	m.must(&fsm.Answer{Key: key, Made: true, Data: []byte("answer")})
	m.must(&fsm.SetClock{Offset: twoYears})
	m.now += 2 * 60_000
	m.must(&fsm.Health{})
	s := m.View().State()
	if _, kept := s.KeyUse(key.ID); !kept || len(s.Networks.Revocations(0)) != 1 || !s.AgesInflated(s.Settings.PeerExpiry) {
		t.Errorf("key kept: %v, revocations: %v, peers protected: %v",
			kept, s.Networks.Revocations(0), s.AgesInflated(s.Settings.PeerExpiry))
	}
	if silence := s.Silence(&s.Members[0]); silence != 2*time.Minute {
		t.Errorf("the member is silent for %v, want 2m", silence)
	}
	m.must(&fsm.SetClock{})
	m.now += 24 * oneHour
	m.must(&fsm.Health{})
	if _, kept := m.View().State().KeyUse(key.ID); kept {
		t.Error("a key is remembered for more than a day")
	}
	if err := m.do(&fsm.SetClock{Offset: -m.now}).Err; !errors.Is(err, fsm.ErrTime) {
		t.Errorf("a date before 1970: %v, want ErrTime", err)
	}
}

// TestTokensAndCorrections: a token keeps its life through an error that is undone, and gains none when the clock is set back.
func TestTokensAndCorrections(t *testing.T) {
	m, _ := timedMachine(t)
	left := func(i int) int64 { return m.View().State().Tokens[i].Expires - m.View().State().Time }
	m.must(token(2, m.now))
	m.must(&fsm.SetClock{Offset: 8 * oneHour})
	m.must(token(3, m.now+8*oneHour))
	m.must(&fsm.SetClock{})
	if left(0) != oneHour || left(1) != oneHour {
		t.Errorf("tokens from before and during the error have %d and %d ms left, want an hour", left(0), left(1))
	}
	m.now += 2 * oneHour
	m.must(&fsm.SetClock{Offset: -8 * oneHour})
	if left(0) > 0 {
		t.Errorf("an expired token has %d ms left", left(0))
	}
}

func TestRaiseCertificateTime(t *testing.T) {
	m, _ := timedMachine(t)
	for _, to := range []int64{began + oneHour, began + oneHour, began} {
		m.must(&fsm.RaiseCertificateTime{To: to})
		if s := m.View().State(); s.CertificateTime() != began+oneHour || s.Time != began {
			t.Errorf("after a raise to %d: certificates at %d, date %d", to, s.CertificateTime(), s.Time)
		}
	}
}

// TestClocksAgree: even if the machines' clocks are hours apart, the members' clocks differ only by the replication delay. Old entries, as
// in a replay, do not set a clock back.
func TestClocksAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(27 * 365 * 24 * time.Hour)
		for _, wrong := range []time.Duration{-3 * time.Hour, 0, 2 * time.Hour} {
			f, err := fsm.New(fsm.Options{Machine: fsm.MachineClockFunc(func() time.Time { return time.Now().Add(wrong) })})
			if err != nil {
				t.Fatal(err)
			}
			clock, index := f.View().Clock(), uint64(0)
			apply := func(age time.Duration) {
				index++
				f.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: entry(t, &fsm.Health{}, time.Now().Add(-age).UnixMilli())})
				time.Sleep(time.Second)
			}
			for age := 5 * time.Hour; age > 4*time.Hour; age -= time.Minute {
				if apply(age); time.Until(clock.Now()) != wrong {
					t.Fatalf("while it catches up, the clock is off by %v, want that of the machine, %v", time.Until(clock.Now()), wrong)
				}
			}
			for i := range 100 {
				apply(time.Duration(5+i*37%200) * time.Millisecond)
			}
			clock.Confirm()
			if behind := time.Since(clock.Now()); behind < 0 || behind > 50*time.Millisecond {
				t.Errorf("with a machine that is off by %v, the clock is %v behind the leader's", wrong, behind)
			}
		}
	})
}

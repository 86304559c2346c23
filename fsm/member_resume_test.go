package fsm_test

import (
	"testing"

	"github.com/rootd/rootd/fsm"
)

func TestMemberResume(t *testing.T) {
	m := newMachine(t)
	resume := func(epoch uint16) uint16 {
		return m.must(&fsm.MemberResume{ID: 1, Name: "ams", Version: "2.0.0", Feature: 4, Epoch: epoch}).Epoch
	}
	epoch := m.must(&fsm.MemberUp{ID: 1, Name: "ams", Feature: 4}).Epoch
	m.must(&fsm.Set{Key: "feature_level", Value: "4"})
	if got := resume(epoch); got != epoch {
		t.Errorf("epoch %d after %d: the peers are detached", got, epoch)
	}
	if member, _ := m.View().State().Member(1); member.Version != "2.0.0" {
		t.Errorf("version %q", member.Version)
	}
	m.must(&fsm.MemberDown{ID: 1, Epoch: epoch, Cause: fsm.DownStopped})
	if got := resume(epoch); got != epoch+2 { // going down has ended one, too
		t.Errorf("epoch %d, although the member went down in %d", got, epoch)
	}
	if got := resume(epoch); got != epoch+3 {
		t.Errorf("epoch %d for a process of the older epoch %d", got, epoch)
	}
}

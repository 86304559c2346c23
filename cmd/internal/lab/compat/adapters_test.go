package compat_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/propose"
	"github.com/rootd/rootd/packetpath/gather"
	"github.com/rootd/rootd/packetpath/vl1"
)

func TestAESKeys(t *testing.T) {
	key := &vl1.Key{1, 2, 3}
	keys := vl1.NewAESKeys(key)
	p := vl1.NewPacket(make([]byte, 0, vl1.MTU), 7, 1, 2, vl1.VerbEcho)
	keys.Armor(p)
	if err := keys.Dearmor(p); err != nil || p.Verb() != vl1.VerbEcho {
		t.Errorf("Dearmor after Armor: verb %v, %v; want ECHO", p.Verb(), err)
	}
	vl1.Armor(p, key, vl1.SuiteSalsa)
	if err := keys.Dearmor(p); !errors.Is(err, vl1.ErrSuite) {
		t.Errorf("Dearmor of suite 1 = %v; want ErrSuite", err)
	}
}

func TestGatherLimits(t *testing.T) {
	const peers = gather.MaxAnswer + 10
	groups := gather.New(gather.Options{MaxGroupsPerPeer: 1, MaxPerNetwork: peers})
	group := gather.Group{Network: 1}
	for peer := range vl1.Address(2 * peers) {
		groups.Like(peer+1, group, 0)
	}
	if total, members := groups.Gather(group, 0, peers, 0, 0, nil); total != peers || len(members) != gather.MaxAnswer {
		t.Errorf("Gather returned %d of %d members; want %d of %d", len(members), total, gather.MaxAnswer, peers)
	}
	if groups.Like(1, gather.Group{Network: 2}, 0) {
		t.Error("Like accepted a second group of a peer; want a refusal")
	}
}

// applier passes the entries of a leader to a test.
type applier chan []byte

func (applier) IsLeader() bool { return true }

func (a applier) Apply(ctx context.Context, entry []byte) (fsm.Response, error) {
	select {
	case a <- entry:
	case <-ctx.Done():
	}
	return fsm.Response{}, ctx.Err()
}

func TestProposerEncodesForAnApplier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		machine, err := fsm.New(fsm.Options{})
		if err != nil {
			t.Fatal(err)
		}
		entries := make(applier, 1)
		proposer := propose.New(propose.Options{View: machine.View(), Applier: entries})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- proposer.Run(ctx) }()
		defer func() { cancel(); <-done }()

		proposer.Offer([]fsm.Sighting{{Identity: vl1.Identity{Address: 7}, Validated: true}})
		entry, err := fsm.Decode(<-entries)
		changes, ok := entry.Command.(fsm.Changes)
		if err != nil || !ok || len(changes) != 1 || changes[0].Address != 7 {
			t.Errorf("Apply got %+v, %v; want a change of peer 7", entry.Command, err)
		}
	})
}

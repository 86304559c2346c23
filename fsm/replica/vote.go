package replica

import (
	"bytes"

	"github.com/hashicorp/raft"
)

// The keys under which Raft stores its last vote.
var (
	voteTermKey      = []byte("LastVoteTerm")
	voteCandidateKey = []byte("LastVoteCand")
)

// electionStore is the stable store that Raft sees. It reports new terms to the gate (heartbeat.go), and stores a vote in a safe order.
//
// Raft writes the term of a vote first, and then the candidate. A crash in between leaves a vote in the new term for the candidate of an
// earlier one. Raft would repeat that vote without comparing the logs (hashicorp/raft#746). In the reverse order, a crash leaves a wrong
// vote in an earlier term. That is harmless: Raft has stored the new term before, and refuses requests of earlier ones.
type electionStore struct {
	raft.StableStore
	terms    *termGate
	voteTerm uint64 // of the vote whose candidate comes next; only Raft's main loop uses it
}

func (r *Replica) newElectionStore() *electionStore {
	return &electionStore{StableStore: r.stores.disk, terms: r.transport.terms}
}

func (s *electionStore) SetUint64(key []byte, value uint64) error {
	switch {
	case bytes.Equal(key, voteTermKey):
		s.voteTerm = value
		return nil
	case bytes.Equal(key, termKey):
		s.terms.announce(value)
	}
	return s.StableStore.SetUint64(key, value)
}

func (s *electionStore) Set(key, value []byte) error {
	err := s.StableStore.Set(key, value)
	if err != nil || !bytes.Equal(key, voteCandidateKey) {
		return err
	}
	return s.StableStore.SetUint64(voteTermKey, s.voteTerm)
}

package network_test

import (
	"testing"

	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// TestSealedController: a sealed secret opens only with the secret of the same root, also after a round trip through the log.
func TestSealedController(t *testing.T) {
	var ids [3]*vl1.SecretIdentity
	for i := range ids {
		var err error
		if ids[i], err = vl1.NewHasher().Generate(); err != nil {
			t.Fatal(err)
		}
	}
	root, hosted, other := ids[0], ids[1], ids[2]
	sealed, err := network.Seal(root, hosted)
	if err != nil {
		t.Fatal(err)
	}
	entry, err := network.Append(nil, &network.ControllerChange{Identity: hosted.Identity, Sealed: sealed})
	if err != nil {
		t.Fatal(err)
	}
	var change network.ControllerChange
	if err := network.Read(entry, &change); err != nil {
		t.Fatal(err)
	}
	c := network.Controller{Identity: change.Identity, Sealed: change.Sealed}
	if got, err := c.Open(root); err != nil || got.SecretString() != hosted.SecretString() {
		t.Errorf("the root cannot open it: %v", err)
	}
	if _, err := c.Open(other); err == nil {
		t.Error("another root opened it")
	}
}

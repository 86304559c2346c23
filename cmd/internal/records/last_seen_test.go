package records

import (
	"testing"

	"github.com/rootd/rootd/fsm/record"
)

func TestLastSeenInARestore(t *testing.T) {
	c := collections[record.LastSeen]
	then := &record.Record{Collection: record.LastSeen, Key: "k", Network: 1, Value: `{"at":5,"online":true,"system":"linux","alert":true}`}
	now := &record.Record{Collection: record.LastSeen, Key: "k", Network: 1, Value: `{"at":9,"silent_since":9}`}
	if got := restored(c, now, then); got != now {
		t.Errorf("the record of a device that exists becomes %v", got)
	}
	if got := restored(c, nil, then); got == nil || got.Network != 1 || got.Value != `{"at":5,"system":"linux","alert":true}` {
		t.Errorf("the record of a device that comes back is %v", got)
	}
}

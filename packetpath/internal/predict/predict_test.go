package predict

import (
	"testing"

	"github.com/rootd/rootd/packetpath/express"
	"github.com/rootd/rootd/packetpath/internal/limiter"
	"github.com/rootd/rootd/packetpath/internal/logtest"
	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// The express lane would hide the relayed packet for which the predictor listens.
func TestListeningTakesAPairFromTheExpressLane(t *testing.T) {
	const device, partner vl1.Address = 0x10_0000_0001, 0x10_0000_0002
	member := logtest.Member(t, 1, nil)
	member.Lane = express.NewTable(64)
	before := [2]uint32{member.Lane.Mark(device), member.Lane.Mark(partner)}

	p := &Predictor{w: member.NewWorker(0), noticed: limiter.NewPairTable(8)}
	p.hearNext(&natDevice{s: &session.Session{ID: vl1.Identity{Address: device}}}, &natPair{partner: partner})
	if member.Lane.Mark(device) == before[0] || member.Lane.Mark(partner) == before[1] {
		t.Error("the lane keeps a direction of the pair")
	}
}

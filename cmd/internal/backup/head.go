package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/snapshot/agent"
)

// head is the file in which a history describes itself. It has a fixed name, so a reader finds out how far the history reaches even if
// the store lists only a part of it. It is JSON, and encrypted like a [piece].
type head struct {
	Epoch     string    `json:"epoch"`
	Machine   string    `json:"machine"`
	Authority string    `json:"authority,omitempty"` // fingerprint of the cluster's CA
	Parent    string    `json:"parent,omitempty"`
	LeftIndex uint64    `json:"left_index,omitempty"`
	LeftAt    time.Time `json:"left_at,omitzero"`

	// Index and Mark are the end of the chain at the last check that found it whole. Index is 0 before the first archive.
	Index      uint64    `json:"index"`
	Mark       fsm.Mark  `json:"mark"`
	LastChange time.Time `json:"last_change,omitzero"`

	// Ended has the histories that this one replaces, and the index at which each has ended.
	Ended map[string]uint64 `json:"ended,omitempty"`
	// Witnessed has the histories that began while this one was running and checking the copy.
	Witnessed []string `json:"witnessed,omitempty"`

	Limited time.Time `json:"limited,omitzero"` // when the limit in bytes last removed changes
}

const maxHead = 1 << 20

// headName sorts before the pieces, so that a list which is cut short has it.
func headName(cluster, history string) string { return fmt.Sprintf("%s-0-h%s.head", cluster, history) }

var headPattern = regexp.MustCompile(`^([0-9a-f]{8})-0-h([0-9a-f]{8})\.head$`)

func (h *head) text() []byte {
	text, _ := json.Marshal(h) // plain data
	return text
}

func readHead(ctx context.Context, s agent.Store, key records.Key, name string) (*head, error) {
	text, err := readSealed(ctx, s, key, name, maxHead)
	if err != nil {
		return nil, err
	}
	h := new(head)
	if err := json.Unmarshal(text, h); err != nil {
		return nil, fmt.Errorf("%s %w", name, errDamaged)
	}
	return h, nil
}

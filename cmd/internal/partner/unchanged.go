package partner

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// Reports have some kilobytes, and rarely change. So a member first sends only the digests of its own report and of the last one that it
// has got. If the other side has the same two, each takes its copy for new.

const (
	unchangedPath   = "/unchanged/"
	unchangedWithin = exchangeWithin / 3 // afterwards the whole exchange still has its time
	digestLen       = 8                  // bytes
)

func digestOf(r report) string {
	r.Health.Heard = time.Time{}
	text, _ := json.Marshal(r) // plain data
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:digestLen])
}

// confirmUnchanged reports whether a member of the partner has confirmed that neither report has changed.
func (f *Fleet) confirmUnchanged(ctx context.Context, root vl1.Identity, address string, ours *report) bool {
	last := f.heard.Load()
	if last == nil || last.root != root || last.Digest == "" || last.Health.Leader == "" || f.failure.Load() != nil {
		return false
	}
	asking, cancel := context.WithTimeout(ctx, unchangedWithin)
	defer cancel()
	if f.client(address).decode(asking, http.MethodPost, unchangedPath+ours.Digest+"/"+last.Digest, nil, 0, nil) != nil {
		return false
	}
	f.learn(ctx, root, *last.report)
	return true
}

func (f *Fleet) handleUnchanged(w http.ResponseWriter, req *http.Request) {
	ctx, last := req.Context(), f.heard.Load()
	root := ctx.Value(callerKey{}).(*caller).Root
	hasTheirs := last != nil && last.root == root && last.Digest == req.PathValue("caller")
	if !hasTheirs || f.report(ctx, root).Digest != req.PathValue("callee") {
		http.Error(w, "a report has changed", http.StatusConflict)
		return
	}
	f.learn(ctx, root, *last.report)
	w.Header()["Date"] = nil // it would be half of the answer
}

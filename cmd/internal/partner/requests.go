package partner

import (
	"context"
	"io"
	"maps"
	"net/http"
	"slices"

	"github.com/rootd/rootd/transport/vl1"
)

// Handle lets the partner's members make GET requests for a path. Call it before [Fleet.Run].
func (f *Fleet) Handle(pattern string, h http.HandlerFunc) {
	f.routes.HandleFunc("GET "+pattern, onlyRoots(h))
}

// onlyRoots keeps out a machine that has only a key of the backups.
func onlyRoots(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Context().Value(callerKey{}).(*caller).restores {
			http.Error(w, "a key of the backups only reads them", http.StatusForbidden)
			return
		}
		h(w, r)
	}
}

// MembersOf returns the cluster addresses of a root's members if it is the partner, or else nil.
func (f *Fleet) MembersOf(root vl1.Identity) []string {
	p := trustOf(f.state()).Partner
	if p == nil || p.Root != root || f.o.Cluster.Network == nil {
		return nil
	}
	return slices.Sorted(maps.Values(p.Members))
}

// Get makes a request to a member of the partner.
func (f *Fleet) Get(ctx context.Context, member, path string) (io.ReadCloser, error) {
	return f.client(member).do(ctx, http.MethodGet, path, nil)
}

// Reports reports whether a root is the partner, and the last exchange with it has worked.
func (f *Fleet) Reports(root vl1.Address) bool {
	last := f.heard.Load()
	return last != nil && last.root.Address == root && f.failure.Load() == nil && trustOf(f.state()).Partner != nil
}

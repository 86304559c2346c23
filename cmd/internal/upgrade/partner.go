package upgrade

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/rootd/rootd/transport/vl1"
)

// Partner is the channel to the second cluster.
type Partner interface {
	Handle(pattern string, h http.HandlerFunc)
	MembersOf(root vl1.Identity) []string
	Get(ctx context.Context, member, path string) (io.ReadCloser, error)
}

const (
	standingPath = "/upgrade/standing"
	programsPath = "/upgrade/programs/" // and a digest

	standingWithin = 3 * time.Second
	maxStanding    = 1 << 20 // bytes
)

func (a *Agent) servePartner() {
	a.Partner.Handle(standingPath, func(w http.ResponseWriter, _ *http.Request) {
		s := a.standing()
		if self, ok := a.Cluster.View().State().Member(a.Cluster.ID()); ok {
			s.Endpoints = self.Endpoints
		}
		_ = json.NewEncoder(w).Encode(s) // the client notices a broken connection
	})
	a.Partner.Handle(programsPath+"{digest}", func(w http.ResponseWriter, r *http.Request) {
		file, err := a.store.OpenSigned(r.PathValue("digest"))
		if err != nil {
			http.Error(w, "this server does not have that program", http.StatusNotFound)
			return
		}
		defer file.Close()
		_, _ = io.Copy(w, file) // the client checks the digest
	})
}

// askPartner asks the members of a root for their standing, if it is the partner. Without thorough, it stops at the first answer.
func (a *Agent) askPartner(ctx context.Context, root vl1.Root, thorough bool) []answer {
	members := a.Partner.MembersOf(root.Identity)
	answers := make([]answer, len(members))
	var wg sync.WaitGroup
	for i, member := range members {
		if thorough {
			wg.Go(func() { answers[i] = a.askMember(ctx, root, member) })
		} else if found := a.askMember(ctx, root, member); found.standing != nil {
			return []answer{found}
		}
	}
	wg.Wait()
	return answers
}

// askMember also looks at the member from outside, as its clients do: an upgrade may have broken only their port.
func (a *Agent) askMember(ctx context.Context, root vl1.Root, member string) answer {
	asking, cancel := context.WithTimeout(ctx, standingWithin)
	defer cancel()
	body, err := a.Partner.Get(asking, member, standingPath)
	if err != nil {
		return answer{}
	}
	defer body.Close()
	s := new(standing)
	if json.NewDecoder(io.LimitReader(body, maxStanding)).Decode(s) != nil {
		return answer{}
	}
	published := publishedOf(root, s.Endpoints)
	silent := a.Cluster.Roots.Silent(ctx, root.Identity, published)
	if s.Trouble == "" && len(silent) > 0 && len(silent) == len(published) {
		s.Trouble = "server " + s.Member + " does not answer its devices"
	}
	return answer{standing: s, connected: true, open: func(ctx context.Context, digest string, _ int64) (io.ReadCloser, error) {
		return a.Partner.Get(ctx, member, programsPath+digest)
	}}
}

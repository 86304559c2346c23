package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/program"
	"github.com/rootd/rootd/cmd/internal/rollout"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/build"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// Roots of a planet ask each other through their ports for clients, so they need no further port and no further trust. An answer is only
// information: the root that asks verifies a program with its own keys, and decides by itself. A question is one of these prefixes,
// followed by JSON.
const (
	askStanding = "rootd standing/1"
	askFile     = "rootd file/1 " // a [fileQuestion]

	rootChunk  = 1200 // bytes of a file in one answer, which then fits one datagram
	rootWindow = 64   // questions on their way; their answers fit a default receive buffer

	rootAnswerWithin = 700 * time.Millisecond
	rootTries        = 3
	fileTries        = 20
)

// standing is what a member says about its cluster.
type standing struct {
	Member  string   `json:"member"`
	Members int      `json:"members"`
	Version string   `json:"version"`
	Busy    bool     `json:"busy,omitempty"`    // an operation is under way
	Trouble string   `json:"trouble,omitempty"` // why the cluster is not well
	Keys    []string `json:"keys"`              // IDs of the keys that the member trusts

	// The last operation, if it was an upgrade that others may follow.
	Offer string `json:"offer,omitempty"`
	Plan  *plan  `json:"plan,omitempty"`
}

// Answer answers the question of another root, or returns nil.
func (a *Agent) Answer(question []byte) []byte {
	if bytes.HasPrefix(question, []byte(askStanding)) {
		b, _ := json.Marshal(a.standing()) // plain data
		return b
	}
	var q fileQuestion
	if text, ok := bytes.CutPrefix(question, []byte(askFile)); !ok || json.Unmarshal(text, &q) != nil {
		return nil
	}
	b, _ := a.readFile(q, rootChunk)
	return append([]byte{}, b...) // empty: this member does not have the file
}

func (a *Agent) standing() standing {
	state, r := a.Cluster.View().State(), a.report()
	operation, p := latest(state)
	s := standing{Member: r.Name, Members: len(state.Members), Version: build.Current().Version, Busy: operation.Running, Keys: r.Keys}
	for _, m := range state.Members {
		if status := state.StatusOf(m.ID); status != fsm.StatusUp {
			s.Trouble = fmt.Sprintf("member %s is %v", m.Name, status)
		} else if m.Version != s.Version {
			s.Trouble = fmt.Sprintf("member %s runs %s", m.Name, m.Version)
		}
	}
	if a.Cluster.Replica.Stats().LeaderID == "" || !r.Ready {
		s.Trouble = "member " + r.Name + " is not ready, or has no leader"
	}
	if r.Turn != nil && r.Turn.Outcome == admin.TurnStuck {
		s.Trouble = "member " + r.Name + " should go back, but cannot"
	}
	if s.Busy {
		s.Trouble = fmt.Sprintf("%s by %s is under way", operation.Kind, operation.By)
	}
	if lines := rollout.Lines(operation, operation.ID); p != nil && p.Offered && len(lines) > 0 {
		if lines[len(lines)-1].Text == rollout.Upgrade+rollout.LineComplete {
			s.Offer, s.Plan = operation.ID, &plan{Version: p.Version, Files: p.Files, Watch: p.Watch, Settle: p.Settle, Bake: p.Bake}
		}
	}
	return s
}

// otherRoot is another root of the planet, as this member sees it.
type otherRoot struct {
	vl1.Root
	*standing                  // of one of its members, with the trouble of any; nil: none answers questions
	silent    bool             // no endpoint answers a HELLO
	answering []netip.AddrPort // one for each member that answers questions
}

func (r *otherRoot) String() string {
	switch {
	case r.silent:
		return fmt.Sprintf("root %v does not answer", r.Identity.Address)
	case r.standing == nil:
		return fmt.Sprintf("root %v serves, but does not report its version", r.Identity.Address)
	case r.Trouble != "":
		return fmt.Sprintf("root %v runs %s; %s", r.Identity.Address, r.Version, r.Trouble)
	}
	return fmt.Sprintf("root %v runs %s and is well", r.Identity.Address, r.Version)
}

// forecast says whether the root will follow an upgrade.
func (r *otherRoot) forecast(p *plan) string {
	signer, _ := program.Signer(p.Files[0].Signature)
	switch {
	case r.standing == nil:
		return r.String() + ": it does not follow"
	case r.Version == p.Version:
		return fmt.Sprintf("root %v runs %s already", r.Identity.Address, r.Version)
	case !slices.Contains(r.Keys, signer):
		return fmt.Sprintf("root %v does not follow: its member %s does not trust key %s", r.Identity.Address, r.Member, signer)
	}
	return fmt.Sprintf("root %v runs %s, and follows by itself once this cluster has been well for %v", r.Identity.Address, r.Version, p.Bake)
}

// planetRoots returns the other roots of the planet.
func (a *Agent) planetRoots() []vl1.Root {
	p := a.Cluster.View().State().Planet
	if p == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.World.Roots), func(r vl1.Root) bool { return r.Identity == a.Identity.Identity })
}

func (a *Agent) otherRoots(ctx context.Context) (all []*otherRoot) {
	for _, root := range a.planetRoots() {
		all = append(all, a.lookAt(ctx, root, root.Endpoints))
	}
	return all
}

// lookAt asks a root at some of its endpoints.
func (a *Agent) lookAt(ctx context.Context, root vl1.Root, endpoints []netip.AddrPort) *otherRoot {
	r, members := &otherRoot{Root: root, silent: true}, map[string]bool{}
	var mu sync.Mutex // guards r and members
	var wg sync.WaitGroup
	for _, at := range endpoints {
		wg.Go(func() {
			s, connected := a.askStanding(ctx, root.Identity, at)
			mu.Lock()
			defer mu.Unlock()
			if r.silent = r.silent && !connected; s == nil || members[s.Member] {
				return
			}
			members[s.Member], r.answering = true, append(r.answering, at)
			if r.standing == nil || r.Trouble == "" {
				r.standing = s
			}
		})
	}
	wg.Wait()
	if r.standing != nil && r.Trouble == "" && len(endpoints) == len(root.Endpoints) && len(members) < r.Members {
		r.Trouble = fmt.Sprintf("only %d of its %d members answer", len(members), r.Members)
	}
	return r
}

func (a *Agent) askStanding(ctx context.Context, root vl1.Identity, at netip.AddrPort) (s *standing, connected bool) {
	session, err := a.asRoot.Connect(ctx, root, at)
	if err != nil {
		return nil, errors.Is(err, probe.ErrUnconfirmed) // a zerotier-one confirms no paths
	}
	defer session.Close()
	answers, err := askAll(session, [][]byte{[]byte(askStanding)}, rootTries)
	if err != nil || json.Unmarshal(answers[0], &s) != nil {
		return nil, true
	}
	return s, true
}

// askAll sends questions at once, and repeats those without an answer.
func askAll(session *probe.Session, questions [][]byte, tries int) ([][]byte, error) {
	answers, asked, missing := make([][]byte, len(questions)), map[uint64]int{}, len(questions)
	for range tries {
		for i, q := range questions {
			if answers[i] != nil {
				continue
			}
			id, err := session.Send(vl1.VerbUserMessage, q)
			if err != nil {
				return nil, err
			}
			asked[id] = i
		}
		_ = session.Receive(time.Now().Add(rootAnswerWithin), func(p vl1.Packet) bool {
			inRe, id, body, err := vl1.DecodeOK(p)
			if i, ok := asked[id]; ok && err == nil && p.Verb() == vl1.VerbOK && inRe == vl1.VerbUserMessage && answers[i] == nil {
				answers[i] = append([]byte{}, body...)
				missing--
			}
			return missing == 0
		})
		if missing == 0 {
			return answers, nil
		}
	}
	return nil, errors.New("no answer")
}

// download gets a file from the first member of a root that has it.
func (a *Agent) download(ctx context.Context, r *otherRoot, f admin.ProgramFile, keys program.Keys) (err error) {
	for _, at := range r.answering {
		var session *probe.Session
		if session, err = a.asRoot.Connect(ctx, r.Identity, at); err != nil {
			continue
		}
		err = a.receive(f, keys, func(offset int64) ([]byte, error) {
			var questions [][]byte
			for next := offset; next < f.Size && len(questions) < rootWindow; next += rootChunk {
				q, _ := json.Marshal(fileQuestion{f.Digest, next}) // plain data
				questions = append(questions, append([]byte(askFile), q...))
			}
			parts, err := askAll(session, questions, fileTries)
			return bytes.Join(parts, nil), errors.Join(err, ctx.Err())
		})
		session.Close()
		if err == nil {
			break
		}
	}
	return err
}

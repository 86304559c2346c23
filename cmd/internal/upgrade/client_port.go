package upgrade

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/transfer"
	"github.com/rootd/rootd/transport/vl1"
	"github.com/rootd/rootd/transport/vl1/probe"
)

// Release c60349f3 asks other roots through their ports for clients, and so do roots of a planet that are no partners. Add nothing to this
// channel: partner.go has the one for new questions. A question is one of these prefixes, followed by JSON.
const (
	askStanding = "rootd standing/1"
	askFile     = "rootd file/1 " // a [transfer.Question]

	rootChunk  = 1200 // bytes of a file in one answer, which then fits one datagram
	rootWindow = 64   // questions on their way; their answers fit a default receive buffer

	rootAnswerWithin = 700 * time.Millisecond
	rootTries        = 3
	fileTries        = 20
)

// Answer answers the question of another root, or returns nil.
func (a *Agent) Answer(question []byte) []byte {
	if bytes.HasPrefix(question, []byte(askStanding)) {
		b, _ := json.Marshal(a.standing()) // plain data
		return b
	}
	var q transfer.Question
	if text, ok := bytes.CutPrefix(question, []byte(askFile)); !ok || json.Unmarshal(text, &q) != nil {
		return nil
	}
	b, _ := transfer.Open(a.store.OpenSigned).Part(q, rootChunk)
	return append([]byte{}, b...) // empty: this member does not have the file
}

func (a *Agent) askAtClientPorts(ctx context.Context, root vl1.Identity, endpoints []netip.AddrPort) []answer {
	answers := make([]answer, len(endpoints))
	var wg sync.WaitGroup
	for i, at := range endpoints {
		wg.Go(func() { answers[i] = a.askAtClientPort(ctx, root, at) })
	}
	wg.Wait()
	return answers
}

func (a *Agent) askAtClientPort(ctx context.Context, root vl1.Identity, at netip.AddrPort) answer {
	session, err := a.asRoot.Connect(ctx, root, at)
	if err != nil {
		return answer{connected: errors.Is(err, probe.ErrUnconfirmed)} // a zerotier-one confirms no paths
	}
	defer session.Close()
	var s *standing
	answers, err := askAll(session, [][]byte{[]byte(askStanding)}, rootTries)
	if err != nil || json.Unmarshal(answers[0], &s) != nil {
		return answer{connected: true}
	}
	return answer{standing: s, connected: true, open: func(ctx context.Context, digest string, size int64) (io.ReadCloser, error) {
		return a.openAtClientPort(ctx, root, at, digest, size)
	}}
}

func (a *Agent) openAtClientPort(ctx context.Context, root vl1.Identity, at netip.AddrPort, digest string, size int64) (io.ReadCloser, error) {
	session, err := a.asRoot.Connect(ctx, root, at)
	if err != nil {
		return nil, err
	}
	return sessionFile{session: session, Reader: transfer.FromParts(size, func(offset int64) ([]byte, error) {
		var questions [][]byte
		for next := offset; next < size && len(questions) < rootWindow; next += rootChunk {
			q, _ := json.Marshal(transfer.Question{Digest: digest, Offset: next}) // plain data
			questions = append(questions, append([]byte(askFile), q...))
		}
		parts, err := askAll(session, questions, fileTries)
		return bytes.Join(parts, nil), errors.Join(err, ctx.Err())
	})}, nil
}

// sessionFile is a file that comes through a session.
type sessionFile struct {
	io.Reader
	session *probe.Session
}

func (f sessionFile) Close() error {
	f.session.Close()
	return nil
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

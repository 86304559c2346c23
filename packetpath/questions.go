package packetpath

import (
	"bytes"
	"context"

	"github.com/rootd/rootd/packetpath/internal/session"
	"github.com/rootd/rootd/transport/vl1"
)

// The clusters of a planet share no log, but they know each other's identity. So another root can send a question in a USER_MESSAGE, and
// gets the answer in an OK. Nobody else does, and only on a confirmed path, because answers are larger than questions.

// questionQueue is how many questions may wait. A root that fetches a file has many on their way.
const questionQueue = 256

type question struct {
	s       *session.Session
	from    session.Origin
	id      uint64
	payload []byte
}

// SetAnswers makes the root answer the questions of other roots. Call it before [Root.Run]. answer may block. If it returns nil, nothing is
// sent.
func (r *Root) SetAnswers(answer func(question []byte) []byte) {
	r.answer, r.questions = answer, make(chan question, questionQueue)
}

func (w *worker) question(s *session.Session, at *session.Path, p vl1.Packet, from session.Origin) {
	if w.root.questions == nil || at == nil || !at.Confirmed.Load() || !w.IsRoot(s.ID) {
		w.Inc(Ignored)
		return
	}
	select {
	case w.root.questions <- question{s, from, p.ID(), bytes.Clone(p.Payload())}:
	default:
		w.Inc(Ignored) // the root repeats it
	}
}

func (w *worker) answerQuestions(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case q := <-w.root.questions:
			if answer := w.root.answer(q.payload); answer != nil && len(answer) <= maxEcho {
				w.begin()
				w.Seal(q.from, q.s, append(vl1.AppendOK(w.Packet(q.s.ID.Address, vl1.VerbOK), vl1.VerbUserMessage, q.id), answer...))
				w.end()
			}
		}
	}
}

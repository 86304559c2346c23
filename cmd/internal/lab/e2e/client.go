package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

const (
	clientCount = 2 * clusterSize

	// beat is the time between two requests of a client. All clients start at the same moments, mostly with the same object, so few
	// requests make many races.
	beat = 125 * time.Millisecond

	readTimeout = 5 * time.Second
	// crossReadTimeout is short, so that the clients of a healthy member do not all wait for one that is cut off.
	crossReadTimeout = 400 * time.Millisecond

	// maxUnknown limits the changes of an object whose outcome stays unknown. Each of them doubles the work of the search.
	maxUnknown = 5
)

// changeTimeouts has clients that give up early, and clients that wait for rootd's own timeout.
var changeTimeouts = [...]time.Duration{time.Second, 4 * time.Second, 20 * time.Second}

// workload is what all clients share.
type workload struct {
	seed    uint64
	cluster *cluster
	objects []*object
	history *history
	stop    chan struct{} // closed when clients must not begin further operations
}

// client sends one request at a time, mostly to its home member.
type client struct {
	*workload
	id, home int
	random   *rand.Rand
	changes  int          // how many it has made
	finished *keyedChange // an earlier change that it may repeat
}

// keyedChange is a change with a key, and its definite answer.
type keyedChange struct {
	change
	op     *operation
	answer response
}

func (w *workload) newClient(id int) *client {
	return &client{workload: w, id: id, home: id % clusterSize, random: rand.New(rand.NewPCG(w.seed, uint64(1+id)))}
}

func (c *client) run(ctx context.Context) {
	for wait.For(ctx, beat-c.history.now()%beat) {
		select {
		case <-c.stop:
			return
		default:
		}
		o := c.chooseObject()
		switch n := c.random.IntN(10); {
		case n == 0 && c.finished != nil:
			c.repeat(ctx)
		case n < 3:
			_ = c.read(ctx, o, c.home, kindRead, readTimeout) // a failed read proves nothing
		default:
			c.change(ctx, o)
			if c.random.IntN(3) == 0 {
				_ = c.read(ctx, o, c.otherPlace(), kindRead, crossReadTimeout)
			}
		}
	}
}

func (c *client) otherPlace() int { return (c.home + 1 + c.random.IntN(clusterSize-1)) % clusterSize }

// chooseObject returns the object of this beat. Most clients skip an expensive object, and choose again.
func (c *client) chooseObject() *object {
	shared := rand.New(rand.NewPCG(c.seed, uint64(clientCount+1+c.history.now()/beat)))
	for {
		if o := c.objects[shared.IntN(len(c.objects))]; !o.expensive || c.random.IntN(clientCount) < 2 {
			return o
		}
	}
}

// read reads an object at a member, and records the result unless the member marks it as stale.
func (c *client) read(ctx context.Context, o *object, place int, k kind, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	q, at := o.reads[c.random.IntN(len(o.reads))], c.cluster.endpoint(place)
	op := &operation{kind: k, object: o, client: c.id, api: q.api, start: c.history.now()}
	answer, err := at.send(ctx, &q, "")
	op.end, op.attempts = c.history.now(), []string{describeAttempt(at, answer)}
	switch {
	case err != nil:
		return err
	case answer.status == http.StatusNotFound:
		op.seen.values[0] = none
	case !answer.succeeded():
		return fmt.Errorf("status %d: %s", answer.status, answer.body)
	default:
		if err := c.parse(op, &q, answer); err != nil {
			return err
		}
	}
	if answer.stale {
		c.history.tally(func(w *Work) { w.StaleReads++ })
		return errors.New("the answer is marked as stale")
	}
	c.history.add(op)
	return nil
}

// parse reads the object from an answer. Even a stale answer must be well formed, and must not show half of a change.
func (c *client) parse(op *operation, q *request, answer response) (err error) {
	switch op.seen, err = q.parse(answer.body); {
	case err == nil:
		op.object.lastSeen.Store(new(op.seen))
	case errors.Is(err, errCutShort):
	case errors.Is(err, errHalfChanged):
		c.history.addFinding(NotWhole, op, err.Error())
	case errors.Is(err, errTwins):
		c.history.addFinding(NameUsedTwice, op, err.Error())
	default:
		c.history.addFinding(BadAnswer, op, fmt.Sprintf("%v: %.300s", err, answer.body))
	}
	return err
}

// change makes one change. With a key, it retries at any member until the outcome is known.
func (c *client) change(ctx context.Context, o *object) {
	c.changes++
	serial := c.changes*clientCount + c.id
	q := o.newChange(c.random, serial)
	op := &operation{kind: kindChange, object: o, client: c.id, api: q.api, effect: q.effect, outcome: unknown}
	mayStayUnknown := c.history.workOn(o).Unknown < maxUnknown
	if c.cluster.hasKeys && (c.random.IntN(2) == 0 || !mayStayUnknown) {
		op.key = fmt.Sprintf("k%d-%d", c.seed, serial)
	} else if !mayStayUnknown && c.random.IntN(4) > 0 {
		return // without keys, only fewer changes keep the search short
	}

	op.start = c.history.now()
	answer, err := c.attempt(ctx, op, &q.request, c.home)
	if op.key == "" && errors.Is(err, errNotSent) {
		return
	}
	for op.key != "" && !answer.succeeded() && !answer.refused() && wait.For(ctx, beat) {
		answer, _ = c.attempt(ctx, op, &q.request, c.random.IntN(clusterSize))
	}
	op.end = c.history.now()

	switch {
	case answer.refused():
		op.outcome = refused
		op.attempts[len(op.attempts)-1] += " " + answer.reason()
	case answer.succeeded():
		op.outcome = done
		c.recordAnswer(op, &q, answer)
	case op.key == "" && q.api == adminAPI && c.cluster.hasKeys && answer.status != 0:
		op.outcome = answer.namedOutcome()
	}
	c.history.add(op)
	if op.key != "" && op.outcome != unknown && (c.finished == nil || c.random.IntN(2) == 0) {
		c.finished = &keyedChange{q, op, answer}
	}
}

// recordAnswer records the object that the answer to a successful change shows.
func (c *client) recordAnswer(op *operation, q *change, answer response) {
	if q.parse == nil || answer.stale {
		return
	}
	shown := *op
	shown.kind = kindAnswer
	if c.parse(&shown, &q.request, answer) != nil {
		return
	}
	if q.creates { // the answer describes the new object, even if that is deleted by now
		op.sets = shown.seen.values
		if op.sets[0] != q.sets[0] {
			c.history.addFinding(BadAnswer, op, "the request created "+op.object.describe(record{values: q.sets}))
		}
		return
	}
	op.answered = true
	c.history.add(&shown)
}

// attempt sends a change once.
func (c *client) attempt(ctx context.Context, op *operation, q *request, place int) (response, error) {
	// Each retry waits longer. On a busy machine, attempts that are given up early would only add to the load.
	choice := max(c.random.IntN(len(changeTimeouts)), len(op.attempts))
	ctx, cancel := context.WithTimeout(ctx, changeTimeouts[min(choice, len(changeTimeouts)-1)])
	defer cancel()
	at := c.cluster.endpoint(place)
	answer, err := at.send(ctx, q, op.key)
	op.attempts = append(op.attempts, describeAttempt(at, answer))
	if answer.status >= http.StatusInternalServerError {
		c.history.tally(func(w *Work) { w.ServerErrors++ })
	}
	return answer, err
}

// repeat sends a finished change again. It must have no effect, and get the first answer.
func (c *client) repeat(ctx context.Context) {
	first := c.finished
	again := *first.op
	again.outcome, again.attempts, again.start = repeated, nil, c.history.now()
	answer, _ := c.attempt(ctx, &again, &first.request, c.random.IntN(clusterSize))
	again.end = c.history.now()
	c.history.add(&again)
	if !answer.succeeded() && !answer.refused() {
		return
	}
	if !bytes.Equal(answer.body, first.answer.body) { // allowed: the log lacks an answer that is too large, or after a loss of the quorum
		c.history.tally(func(w *Work) { w.OtherBodies++ })
	}
	same := answer.status == first.answer.status
	if same && answer.succeeded() && first.creates {
		created, err := first.parse(answer.body)
		same = err == nil && created.values == first.op.sets
	}
	if !same {
		detail := fmt.Sprintf("the repetition got %d %.300s\n  the first answer was %d %.300s\n  %v",
			answer.status, answer.body, first.answer.status, first.answer.body, first.op)
		c.history.addFinding(OtherAnswer, &again, detail)
	}
}

func describeAttempt(at *endpoint, answer response) string {
	if answer.status == 0 {
		return at.member + " no answer"
	}
	return fmt.Sprint(at.member, " ", answer.status)
}

// waitChanges waits until the cluster has acknowledged n more changes.
func (w *workload) waitChanges(ctx context.Context, n int) error {
	before := w.history.work().Done
	return eventually(ctx, "wait for the cluster to accept changes", func(context.Context) error {
		if got := w.history.work().Done - before; got < n {
			return fmt.Errorf("it acknowledged %d, want %d", got, n)
		}
		return nil
	})
}

// readEverywhere reads all objects at all members, after the clients have stopped and the members agree.
func (w *workload) readEverywhere(ctx context.Context) error {
	if err := w.cluster.waitEqual(ctx); err != nil {
		return err
	}
	c := w.newClient(0)
	for _, o := range w.objects {
		for place := range clusterSize {
			read := func(ctx context.Context) error {
				err := c.read(ctx, o, place, kindFinalRead, patience)
				if errors.Is(err, errHalfChanged) || errors.Is(err, errTwins) {
					return nil // it is a finding, and will not get better
				}
				return err
			}
			if err := eventually(ctx, "read "+o.name+" in the end", read); err != nil {
				return err
			}
		}
	}
	return nil
}

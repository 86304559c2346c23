package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/wait"
)

// lateAnswers lets a change with an idempotency key take one commit. Its caller gets the answer at once, and the log a moment later,
// together with other answers. A repetition that finds the key used waits for that.
//
// The times leave a slow commit more than a second before a repetition gives up, and makes an answer of its own.
type lateAnswers struct {
	self
	left []*fsm.Answer // by a process that crashed

	mu      sync.Mutex // guards the following
	waiting []fsm.Command
	file    answerFile    // has those that wait or are under way
	sending chan struct{} // closed when the goroutine that stores them has ended; nil: none runs
	stopped bool
}

const (
	quickChange    = time.Second // a longer request stores its answer first
	gatherAnswers  = 50 * time.Millisecond
	awaitAnswerFor = 3 * time.Second // after the change
	maxLateAnswers = 1000            // so that a batch stays below [fsm.MaxRequest]
	maxAnswerFile  = 1 << 20         // bytes; then it is written anew
)

// add takes the answer to a request that began at the given time. If it returns false, the caller must store the answer itself.
func (a *lateAnswers) add(answer *fsm.Answer, began time.Time) bool {
	state := a.view.State()
	if _, isUsed := state.KeyUse(answer.Key.ID); !isUsed || state.Feature() < fsm.LateAnswersLevel || time.Since(began) > quickChange {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped || len(a.waiting) == maxLateAnswers {
		return false
	}
	if err := a.file.append(answer); err != nil {
		return false
	}
	a.waiting = append(a.waiting, answer)
	if a.sending == nil {
		a.sending = make(chan struct{})
		go a.send(context.Background()) //nolint:forbidigo // the answers outlive their requests; stop waits for them
	}
	return true
}

// send stores answers until none waits.
func (a *lateAnswers) send(ctx context.Context) {
	for wait.For(ctx, gatherAnswers) {
		answers := a.take()
		if len(answers) == 0 {
			return
		}
		a.store(ctx, answers)
	}
}

func (a *lateAnswers) store(ctx context.Context, answers []fsm.Command) {
	ctx, cancel := context.WithTimeout(ctx, storeAnswerWithin)
	defer cancel()
	if _, err := a.log.Propose(ctx, &fsm.Batch{Commands: answers}); err != nil {
		a.logger.Warn("answers to changes are not in the log; a repetition shows the present state", "error", err)
	}
}

// readLeft takes over the answers that a crashed process has left. Call it before the first request.
func (a *lateAnswers) readLeft() {
	var err error
	if a.left, err = a.file.read(); err != nil {
		a.logger.Warn("answers to the last changes before the start were not read; a repetition shows the present state", "error", err)
	}
	a.file.remove()
}

// storeLeft stores those of them that are still missing. The view must be current.
func (a *lateAnswers) storeLeft(ctx context.Context) {
	state := a.view.State()
	var missing []fsm.Command
	for _, answer := range a.left {
		if use, isUsed := state.KeyUse(answer.Key.ID); isUsed && len(use.Answer) == 0 {
			missing = append(missing, answer)
		}
	}
	if a.left = nil; len(missing) > 0 {
		a.store(ctx, missing)
	}
}

// take returns the answers that wait. If there are none, the goroutine that sends must end.
func (a *lateAnswers) take() (answers []fsm.Command) {
	a.mu.Lock()
	defer a.mu.Unlock()
	answers, a.waiting = a.waiting, nil
	switch {
	case len(answers) == 0:
		a.file.remove()
		close(a.sending)
		a.sending = nil
	case a.file.size > maxAnswerFile:
		a.file.remove()
		for _, answer := range answers {
			_ = a.file.append(answer) // it goes to the log now
		}
	}
	return answers
}

// stop returns when the log has all answers, or could not take them.
func (a *lateAnswers) stop() {
	a.mu.Lock()
	a.stopped = true
	sending := a.sending
	a.mu.Unlock()
	if sending != nil {
		<-sending
	}
}

// await waits for the answer of the attempt that has used a key, as long as it can still be expected.
func (a *lateAnswers) await(ctx context.Context, key fsm.KeyID) {
	state := a.view.State()
	if state.Feature() < fsm.LateAnswersLevel {
		return
	}
	age := time.Duration(a.view.Clock().Proven()-state.KeyUsedAt(key)) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, awaitAnswerFor-max(0, age))
	defer cancel()
	for use, _ := state.KeyUse(key); len(use.Answer) == 0; use, _ = state.KeyUse(key) {
		select {
		case <-a.view.Changed(state):
			state = a.view.State()
		case <-ctx.Done():
			return
		}
	}
}

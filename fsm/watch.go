package fsm

import "sync"

// Watch receives the result of a [Request] when this member applies it. It is not part of the state. So it can have what a snapshot
// cannot: the reason of a refusal, and the states around the change.
type Watch struct {
	fsm    *FSM
	id     RequestID
	done   chan struct{}
	result Response // valid once done is closed
}

// watches are the requests that this member waits for.
type watches struct {
	mu       sync.Mutex // guards waiting
	waiting  map[RequestID]*Watch
	finished []*Watch // in the current batch; belongs to the goroutine that applies entries
}

// Watch begins to wait for a request. Call it before the request is sent, and call [Watch.Stop] at the end. Any goroutine.
func (f *FSM) Watch(id RequestID) *Watch {
	w := &Watch{fsm: f, id: id, done: make(chan struct{})}
	f.watches.mu.Lock()
	defer f.watches.mu.Unlock()
	if f.watches.waiting == nil {
		f.watches.waiting = map[RequestID]*Watch{}
	}
	f.watches.waiting[id] = w
	return w
}

// Stop releases the watch.
func (w *Watch) Stop() { w.fsm.watches.take(w.id) }

// Done is closed when this member has applied the request, and its view shows that. It stays open if the request came in a snapshot.
func (w *Watch) Done() <-chan struct{} { return w.done }

// Result returns the result of the request, if the view has it.
func (w *Watch) Result() (Response, bool) {
	if w.finished() {
		return w.result, true
	}
	w.fsm.mu.Lock() // the view is published and done is closed under this lock
	state, finished := w.fsm.view.State(), w.finished()
	w.fsm.mu.Unlock()
	if finished {
		return w.result, true
	}
	first, ok := state.requests.results.get(w.id)
	r := first.response()
	r.Index, r.Before, r.After = state.Index, state, state
	return r, ok
}

func (w *Watch) finished() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

func (ws *watches) has(id RequestID) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.waiting[id] != nil
}

func (ws *watches) take(id RequestID) *Watch {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	w := ws.waiting[id]
	delete(ws.waiting, id)
	return w
}

// finish keeps the result of a request until [watches.notify].
func (ws *watches) finish(id RequestID, result Response) {
	if w := ws.take(id); w != nil {
		w.result = result
		ws.finished = append(ws.finished, w)
	}
}

// notify wakes the goroutines whose requests are in the view now.
func (ws *watches) notify() {
	for _, w := range ws.finished {
		close(w.done)
	}
	ws.finished = nil
}

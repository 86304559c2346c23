package controller

import (
	"context"
	"runtime"
	"time"

	"github.com/rootd/rootd/packetpath"
)

// worker answers and pushes. It belongs to one goroutine.
type worker struct {
	*Controller
	out   *packetpath.Messenger
	space configSpace
}

// messageQueue passes packets other than configurations to the workers, which own the sockets' buffers.
type messageQueue chan func(*worker)

// send queues a message, and reports whether it did so before ctx ended.
func (q messageQueue) send(ctx context.Context, message func(*worker)) bool {
	select {
	case q <- message:
		return true
	case <-ctx.Done():
		return false
	}
}

// bulkShare gives bulk work one turn in so many. Otherwise it would wait as long as requests keep coming.
const bulkShare = 4

func (w *worker) run(ctx context.Context) {
	for turn := 1; ctx.Err() == nil; turn++ {
		if turn%bulkShare == 0 && w.serveBulk(ctx) {
			continue
		}
		if w.serveUrgent(ctx) {
			continue
		}
		servedBulk, servedStranger := w.serveBulk(ctx), w.serveStranger(ctx)
		if !servedBulk && !servedStranger {
			w.out.Flush() // only before blocking, because devices ask for all their networks at once
			w.await(ctx)
		}
	}
}

// help pushes to large networks beside the other workers, until ctx ends. Signing then uses all processors. The devices that are being
// served come first, so a helper yields after each push, and stops while the member loses packets.
func (w *worker) help(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.helpWanted:
		}
		for ctx.Err() == nil && !w.root.Load().WasBehind(time.Second) && w.deliverNext(ctx, priorityBulk) {
			runtime.Gosched()
		}
		w.out.Flush()
		w.deliveries.wake() // a worker must set its timer for the retries
	}
}

// callHelper starts a helper, if one is idle.
func (c *Controller) callHelper() {
	select {
	case c.helpWanted <- struct{}{}:
	default:
	}
}

// serveUrgent serves one item of each urgent kind, so that none can starve another. It reports whether there was any.
func (w *worker) serveUrgent(ctx context.Context) bool {
	w.readConfirmations()
	servedDevice, servedRoutes := w.deliverNext(ctx, priorityDevice), w.deliverNext(ctx, priorityRoutes)
	select {
	case message := <-w.messages:
		w.sendMessage(ctx, message)
	case q := <-w.known:
		w.request(ctx, q)
	default:
		return servedDevice || servedRoutes
	}
	return true
}

// readConfirmations reads those that wait now. They cost little, and each saves a retry.
func (w *worker) readConfirmations() {
	for range len(w.confirmations) {
		select {
		case c := <-w.confirmations:
			w.readConfirmation(c)
		default:
			return
		}
	}
}

// serveBulk serves one push to a whole network, and one call. It reports whether there was any.
func (w *worker) serveBulk(ctx context.Context) bool {
	served := w.deliverNext(ctx, priorityBulk)
	select {
	case message := <-w.calls:
		w.sendMessage(ctx, message)
		return true
	default:
		return served
	}
}

// serveStranger answers one device that is not authorized. It reports whether one was waiting.
func (w *worker) serveStranger(ctx context.Context) bool {
	select {
	case q := <-w.others:
		w.request(ctx, q)
		return true
	default:
		return false
	}
}

// await blocks until there may be something to do.
func (w *worker) await(ctx context.Context) {
	var due <-chan time.Time
	if at, ok := w.deliveries.nextDue(); ok {
		due = time.After(time.Until(at))
	}
	select {
	case <-ctx.Done():
	case <-due:
	case <-w.deliveries.woken:
	case c := <-w.confirmations:
		w.readConfirmation(c)
	case message := <-w.messages:
		w.sendMessage(ctx, message)
	case message := <-w.calls:
		w.sendMessage(ctx, message)
	case q := <-w.known:
		w.request(ctx, q)
	case q := <-w.others:
		w.request(ctx, q)
	}
}

func (w *worker) sendMessage(ctx context.Context, message func(*worker)) {
	if w.awaitRoot(ctx, false) {
		message(w)
	}
}

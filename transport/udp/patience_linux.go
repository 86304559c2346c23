package udp

import "time"

const (
	// timerSlack is how late the kernel may wake a sleeping thread: PR_SET_TIMERSLACK(2const).
	timerSlack = 50 * time.Microsecond

	minGathered  = 2.5 // datagrams per sleep below which sleeping saves nothing: a timer costs as much as two wake-ups
	fewGathered  = 4   // with fewer, a longer sleep is better
	manyGathered = 8   // with more, half the time is nearly as good
	meanOver     = 8   // approximate number of sleeps in the moving average
	retryAfter   = 512 // waits without a sleep before sleeping is tried again
)

// batchWaiter decides how long a reader lets datagrams collect before it reads them. At a light load a datagram costs two or
// three times as much as at full load, because each one wakes the reader. So where datagrams arrive often, the reader
// sleeps for a moment and then reads several. It sleeps only as long as that saves work, and never longer than the limit.
//
// It needs no clock: the number of datagrams after a sleep shows how often they arrive.
type batchWaiter struct {
	limit time.Duration // 0: none
	sleep time.Duration // the next one
	mean  float32       // datagrams per sleep
	awake int           // further waits without a sleep
}

func newBatchWaiter(limit time.Duration) batchWaiter {
	return batchWaiter{limit: limit, sleep: limit, mean: fewGathered, awake: retryAfter}
}

// next returns how long to sleep; 0 means to wait for the next datagram instead.
func (w *batchWaiter) next() time.Duration {
	if w.limit == 0 {
		return 0
	}
	if w.awake > 0 {
		w.awake--
		return 0
	}
	return w.sleep
}

// observe records that n datagrams had arrived after a sleep.
func (w *batchWaiter) observe(n int) {
	w.mean += (float32(n) - w.mean) / meanOver
	switch {
	case w.mean > manyGathered && w.sleep > timerSlack:
		w.sleep, w.mean = w.sleep/2, w.mean/2
	case w.mean < fewGathered && w.sleep < w.limit:
		longer := min(2*w.sleep, w.limit)
		w.mean *= float32(longer) / float32(w.sleep)
		w.sleep = longer
	case w.mean < minGathered:
		w.mean, w.awake = fewGathered, retryAfter
	}
}

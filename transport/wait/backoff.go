package wait

import "time"

// Backoff describes pauses that double after each failure. It has no state: a caller keeps the last pause or the number of failures,
// and sets that to zero after a success.
type Backoff struct {
	First time.Duration // the pause after the first failure
	Max   time.Duration // no pause is longer
}

// Next returns the pause that follows another one. After 0 it returns the first pause.
func (b Backoff) Next(previous time.Duration) time.Duration {
	if previous > b.Max/2 { // doubling it might overflow
		return b.Max
	}
	return min(max(2*previous, b.First), b.Max)
}

// After returns the pause after a number of failures in a row, or 0 if there was none.
func (b Backoff) After(failures int) time.Duration {
	var pause time.Duration
	for i := 0; i < failures && pause < b.Max; i++ {
		pause = b.Next(pause)
	}
	return pause
}

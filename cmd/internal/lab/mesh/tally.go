package mesh

import (
	"fmt"
	"math"
	"slices"
)

// workingShare is the share of answered requests from which new pairs count as working.
const workingShare = 0.95

// Tally counts the requests that began in each second after an event.
type Tally struct {
	FromMs  int64 // the time of the event
	seconds []count
}

type count struct{ begun, answered int }

func (c count) share() float64 { return float64(c.answered) / float64(c.begun) }

// NoteBegun counts a request, unless it began before the event.
func (t *Tally) NoteBegun(r Request) { t.add(r.BeganMs, count{begun: 1}) }

// NoteAnswered counts its answer.
func (t *Tally) NoteAnswered(r Request) { t.add(r.BeganMs, count{answered: 1}) }

func (t *Tally) add(ms int64, c count) {
	if ms < t.FromMs {
		return
	}
	second := int((ms - t.FromMs) / 1000)
	for len(t.seconds) <= second {
		t.seconds = append(t.seconds, count{})
	}
	t.seconds[second].begun += c.begun
	t.seconds[second].answered += c.answered
}

// Merge adds another tally of the same event.
func (t *Tally) Merge(other *Tally) {
	for second, c := range other.seconds {
		t.add(other.FromMs+int64(second)*1000, c)
	}
}

// Outcome is what has become of the requests after an event. It has only the seconds whose requests have all had their time.
type Outcome struct {
	Requests    int     `json:"requests"`
	Answered    int     `json:"answered"`
	WorstSecond float64 `json:"answered_in_worst_second"` // share, 0 to 1
	// WorkAfter is the second from which on 95 % of each second's requests were answered. nil: not within the run.
	WorkAfter *int `json:"work_after_s"`
}

// Outcome returns the outcome at a time.
func (t *Tally) Outcome(nowMs int64) (o Outcome) {
	ended := int(max(0, nowMs-t.FromMs-AnswerWithin.Milliseconds()) / 1000)
	hasFailed := false
	o.WorstSecond = 1
	for second, c := range slices.Backward(t.seconds[:min(ended, len(t.seconds))]) {
		if c.begun == 0 {
			continue
		}
		o.Requests, o.Answered, o.WorstSecond = o.Requests+c.begun, o.Answered+c.answered, min(o.WorstSecond, c.share())
		hasFailed = hasFailed || c.share() < workingShare
		if !hasFailed {
			o.WorkAfter = &second
		}
	}
	return o
}

func (o Outcome) String() string {
	if o.Requests == 0 {
		return "no request has ended"
	}
	percent := func(share float64) float64 { return math.Floor(10_000*share) / 100 } // 100 % must mean all
	works := "never"
	if o.WorkAfter != nil {
		works = fmt.Sprintf("from second %d on", *o.WorkAfter)
	}
	return fmt.Sprintf("%.2f %% of %d first requests were answered, and %.2f %% in the worst second; %.0f %% %s",
		percent(count{o.Requests, o.Answered}.share()), o.Requests, percent(o.WorstSecond), 100*workingShare, works)
}

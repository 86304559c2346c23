package homes

import (
	"context"
	"net/netip"
	"sync"
	"time"
)

// event is a datagram for a home, or a tick of its client. One of the fields is nil.
type event struct {
	datagram *datagram
	ticks    *Home
}

type datagram struct {
	from, to netip.AddrPort
	payload  []byte
	inLAN    *Home // its receiver; nil: it comes from the internet
}

// horizon is how many ms ahead events are kept. A later one comes at the horizon; a tick then does nothing but ask for the next.
const horizon = 1 << 14

// schedule is a timing wheel with a slot for each millisecond.
type schedule struct {
	earlier chan struct{} // an event is due before the runner would wake up

	mu      sync.Mutex // guards what follows; no other lock is taken while it is held
	slots   [horizon][]event
	pending int   // events in the slots
	done    int64 // the last millisecond whose events were taken
	wakesAt int64

	// What has been handled is used again, because allocations would cost a crowd much of its time.
	spareSlots     [][]event
	spareDatagrams []*datagram
}

func (s *schedule) begin() {
	s.earlier = make(chan struct{}, 1)
	s.done = time.Now().UnixMilli()
}

// add schedules an event for the first whole millisecond that is not before a time.
func (s *schedule) add(at time.Time, e event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.insert(at, e)
}

// addDatagram is add for a copy of a datagram.
func (s *schedule) addDatagram(at time.Time, of datagram) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := takeLast(&s.spareDatagrams)
	if d == nil {
		d = new(datagram)
	}
	of.payload = append(d.payload[:0], of.payload...)
	*d = of
	s.insert(at, event{datagram: d})
}

// takeLast returns the zero value if the list is empty.
func takeLast[T any](list *[]T) (last T) {
	if n := len(*list); n > 0 {
		last, *list = (*list)[n-1], (*list)[:n-1]
	}
	return last
}

// recycle takes back the events of a slot.
func (s *schedule) recycle(events []event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range events {
		if e.datagram != nil {
			s.spareDatagrams = append(s.spareDatagrams, e.datagram)
		}
	}
	s.spareSlots = append(s.spareSlots, events[:0])
}

// insert is add for a caller that holds the lock.
func (s *schedule) insert(at time.Time, e event) {
	if s.pending == 0 { // the runner may have slept for long
		s.done = max(s.done, time.Now().UnixMilli()-1)
	}
	s.pending++
	ms := at.Add(time.Millisecond - 1).UnixMilli()
	ms = min(max(ms, s.done+1), s.done+horizon)
	slot := &s.slots[ms%horizon]
	if *slot == nil {
		*slot = takeLast(&s.spareSlots)
	}
	*slot = append(*slot, e)
	if ms < s.wakesAt {
		s.wakesAt = ms
		select {
		case s.earlier <- struct{}{}:
		default:
		}
	}
}

// take returns the events of the first slot that is due and has any. If there are none, it returns when to ask again.
func (s *schedule) take(now int64) (events []event, next int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending == 0 { // a world without homes may run for months, and must not pay for each millisecond
		const idleSleep = 24 * 3600 * 1000
		s.done, s.wakesAt = max(s.done, now), now+idleSleep
		return nil, s.wakesAt
	}
	for s.done < now {
		s.done++
		if slot := &s.slots[s.done%horizon]; len(*slot) > 0 {
			events, *slot = *slot, nil
			s.pending -= len(events)
			return events, now
		}
	}
	const longestSleep = 1000 // keeps the horizon ahead of the present
	s.wakesAt = now + 1
	for s.wakesAt < now+longestSleep && len(s.slots[s.wakesAt%horizon]) == 0 {
		s.wakesAt++
	}
	return nil, s.wakesAt
}

// run passes the events to handle when they are due, until ctx ends.
func (s *schedule) run(ctx context.Context, handle func([]event)) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for ctx.Err() == nil {
		events, next := s.take(time.Now().UnixMilli())
		if len(events) > 0 {
			handle(events)
			s.recycle(events)
			continue
		}
		timer.Reset(time.Until(time.UnixMilli(next)))
		select {
		case <-ctx.Done():
		case <-s.earlier:
		case <-timer.C:
		}
	}
}

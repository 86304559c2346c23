package world

import (
	"context"
	"sync"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/client"
	"github.com/rootd/rootd/cmd/internal/lab/homes"
	"github.com/rootd/rootd/transport/wait"
)

// A device of a crowd is served if its root answers a request of it. An idle client sends none that must be answered, so the watch lets it
// ask: after each change of the world, when it has taken another path, and until it has an answer. Otherwise the devices ask in turn, so
// that the watch adds little to what they cost.
const (
	censusEvery = time.Second // also the time in which the answer must come
	askEvery    = 30          // censuses
	// censusParts spreads the requests of one census over its second. All at once would overflow the sockets.
	censusParts = 50
)

// serviceWatch knows which devices of a crowd are served.
type serviceWatch struct {
	homes []*homes.Home

	mu      sync.Mutex // guards the rest
	devices []service
	changed int64 // ms; earlier answers prove nothing
}

// service is what the watch knows of one device.
type service struct {
	askedAt  int64 // ms; 0: it waits for no answer
	isServed bool
}

// watchService watches until ctx ends. The clients must have been started.
func watchService(ctx context.Context, w *world, crowd []*homes.Home) *serviceWatch {
	s := &serviceWatch{homes: crowd, devices: make([]service, len(crowd))}
	w.ending.Go(func() {
		for tick := 0; wait.For(ctx, censusEvery/censusParts); tick++ {
			for number := tick % censusParts; number < len(crowd); number += censusParts {
				s.visit(number, (tick/censusParts+number/censusParts)%askEvery == 0)
			}
		}
	})
	return s
}

// noteChange makes all devices ask again.
func (s *serviceWatch) noteChange() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = time.Now().UnixMilli()
}

func (s *serviceWatch) visit(number int, hasTurn bool) {
	s.mu.Lock()
	d, changed := s.devices[number], s.changed
	s.mu.Unlock()
	s.homes[number].Do(func(c *client.Client, e *client.Env) {
		route, _ := c.Route(c.Upstream(e.Now), e.Now)
		answer := c.LastAnswer()
		if d.asksAgain(answer.At, hasTurn || answer.From != route || answer.At < changed, e.Now) {
			c.Ask(e)
		}
		d.isServed = d.isServed && !c.LacksConfiguration()
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	s.devices[number] = d
}

// asksAgain judges the last request, and reports whether the device must send another one.
func (d *service) asksAgain(answeredAt int64, isInDoubt bool, now int64) bool {
	if d.askedAt != 0 {
		d.isServed = answeredAt >= d.askedAt
	}
	d.askedAt = 0
	if isInDoubt || !d.isServed {
		d.askedAt = now
	}
	return d.askedAt != 0
}

// out returns the numbers of the devices that are not served.
func (s *serviceWatch) out() (numbers []int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for number, d := range s.devices {
		if !d.isServed {
			numbers = append(numbers, number)
		}
	}
	return numbers
}

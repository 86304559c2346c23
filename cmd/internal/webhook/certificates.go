package webhook

import (
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/problem"
)

// certificateReminder is the time between two events while a certificate is about to end. A new leader sends one at once.
const certificateReminder = 24 * time.Hour

// certificateChanges returns an event for the certificates that are about to end. Its subject is one that existing webhooks have.
func certificateChanges(state *fsm.State, now time.Time, expiring []string, last time.Time) []records.Event {
	if len(expiring) == 0 || now.Sub(last).Abs() < certificateReminder {
		return nil
	}
	return []records.Event{newEvent(state, now, problem.EventCertificate, admin.Sentence(strings.Join(expiring, "; ")), nil)}
}

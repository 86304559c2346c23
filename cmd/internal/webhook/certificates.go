package webhook

import (
	"strings"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// certificateReminder is the time between two events while a certificate is about to end. Members may have different certificates, so
// the calendar limits the events, and not what the last leader has seen.
const certificateReminder = 24 * time.Hour

// certificateChanges returns an event for the certificates that are about to end. Its subject is one that existing webhooks have.
func certificateChanges(state *fsm.State, now time.Time, expiring []string, next *records.Told) []records.Event {
	if len(expiring) == 0 || now.Sub(time.UnixMilli(next.CertificateAt)).Abs() < certificateReminder {
		return nil
	}
	next.CertificateAt = now.UnixMilli()
	return []records.Event{newEvent(state, now, "member.certificate", admin.Sentence(strings.Join(expiring, "; ")), nil)}
}

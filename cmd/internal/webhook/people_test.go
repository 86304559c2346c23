package webhook

import (
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/admission"
	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/cmd/internal/records/recordstest"
	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

func TestEachEndIsAnnouncedOnce(t *testing.T) {
	const day, crowd = 24 * time.Hour, maxEnding + 5
	log, now := recordstest.New(t, fsm.RecordsLevel, recordstest.Home), time.Now()
	lasts := []time.Duration{time.Minute, 8 * time.Hour}
	for range crowd {
		lasts = append(lasts, 30*day) // they were let in together
	}
	for i, d := range lasts {
		to := network.Device{Network: recordstest.Home, Address: vl1.Address(1 + i), Authorized: true, Until: now.Add(d).UnixMilli(), Owner: "a@b"}
		log.Must(fsm.Devices{DeviceChanges: network.DeviceChanges{{Set: network.DeviceAuthorized | network.DeviceUntil | network.DeviceOwner, To: to}}})
	}
	var told records.Told
	for _, step := range []struct {
		after   time.Duration
		devices int
	}{{5 * time.Hour, 0}, {7 * time.Hour, 1}, {26 * day, 0}, {28 * day, maxEnding}, {28 * day, crowd - maxEnding}, {29 * day, 0}} {
		body := ""
		for _, e := range endingDevices(log.View().State(), now.Add(step.after), &told) {
			body += string(e.Body)
		}
		if got := strings.Count(body, `"owner":"a@b"`); got != step.devices {
			t.Errorf("after %v, %d devices are announced, want %d: %s", step.after, got, step.devices, body)
		}
	}
}

// A notice that was due before the last one would never be sent.
func TestShortenedAccessIsAnnouncedLater(t *testing.T) {
	const hour = int64(time.Hour / time.Millisecond)
	const now = 1000 * hour
	d := new(network.Device).WithGrants([]network.Grant{
		{Kind: network.SetByHand},
		{Kind: network.FromSignIn, Since: now - 500*hour, Until: now + 8*hour},
		{Kind: network.FromOperator, Since: now, Until: now + 8*hour},
	})
	if due := noticeDue(d); due != now+6*hour {
		t.Errorf("the notice is due in %d hours, want 6", (due-now)/hour)
	}
}

func TestRefusalsAreToldOnce(t *testing.T) {
	log := recordstest.New(t, fsm.RecordsLevel)
	log.Must(&fsm.Audit{Records: []fsm.AuditRecord{{By: admission.RefusalAuthor, What: "refused eve"}, {By: "ann", What: "log out"}}})
	var told records.Told
	first, second := refusals(log.View().State(), time.Now(), &told), refusals(log.View().State(), time.Now(), &told)
	if len(first) != 1 || !strings.Contains(string(first[0].Body), `"causes":["refused eve"]`) || second != nil {
		t.Errorf("got %s, then %s", first, second)
	}
}

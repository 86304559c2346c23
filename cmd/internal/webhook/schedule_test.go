package webhook

import (
	"errors"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
	"github.com/rootd/rootd/transport/admin"
)

func TestWhatWaitsAfterAFailure(t *testing.T) {
	events := []records.Event{{ID: "first", For: []string{"chat"}}, {ID: "second", For: []string{"chat"}}}
	for name, c := range map[string]struct {
		failure error
		next    [3]string // after a second, after six seconds, and after two minutes
	}{
		"no answer":       {errors.New("timeout"), [3]string{"", "first", "first"}},
		"bad request":     {&refusal{status: http.StatusBadRequest}, [3]string{"second", "first", "first"}},
		"server's error":  {&refusal{status: http.StatusInternalServerError}, [3]string{"second", "first", "first"}},
		"bad gateway":     {&refusal{status: http.StatusBadGateway}, [3]string{"", "first", "first"}},
		"too many events": {&refusal{status: http.StatusTooManyRequests, retryAfter: time.Minute}, [3]string{"", "", "first"}},
	} {
		var plan schedule
		now := time.Now()
		plan.failed(&events[0], c.failure, now)
		var got [3]string
		for i, after := range []time.Duration{time.Second, 6 * time.Second, 2 * time.Minute} {
			if e := plan.next(events, "chat", now.Add(after)); e != nil {
				got[i] = e.ID
			}
		}
		if got != c.next {
			t.Errorf("%s: next are %q, want %q", name, got, c.next)
		}
	}
}

func TestOldSecretsSignForADay(t *testing.T) {
	to, now := &target{Secret: "a"}, time.Now()
	for _, step := range []struct {
		after    time.Duration
		rotation admin.WebhookRotation
		want     []string
	}{
		{0, admin.WebhookRotation{Secret: "b"}, []string{"b", "a"}},
		{0, admin.WebhookRotation{Secret: "b"}, []string{"b", "a"}},
		{time.Hour, admin.WebhookRotation{Secret: "c"}, []string{"c", "a", "b"}},
		{retiredFor, admin.WebhookRotation{Secret: "c"}, []string{"c", "b"}},
		{retiredFor, admin.WebhookRotation{Secret: "d", Now: true}, []string{"d"}},
	} {
		at := now.Add(step.after)
		if err := to.rotate(&step.rotation, at); err != nil || !slices.Equal(to.secrets(at), step.want) {
			t.Errorf("after %+v, these sign: %q, %v", step, to.secrets(at), err)
		}
	}
}

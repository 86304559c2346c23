package acme

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/cmd/internal/records"
)

func TestAskTheAuthority(t *testing.T) {
	now := time.Now()
	asked := make(chan struct{}, 10)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path == "/dir" {
			fmt.Fprintf(w, `{"newOrder": "x", "renewalInfo": "https://%s/ari", "meta": {"profiles": {"shortlived": ""}}}`, r.Host)
			return
		}
		asked <- struct{}{}
		start, end := now.Add(time.Hour).Format(time.RFC3339), now.Add(2*time.Hour).Format(time.RFC3339)
		fmt.Fprintf(w, `{"suggestedWindow": {"start": %q, "end": %q}}`, start, end)
	}))
	defer server.Close()
	root := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	order := &Order{Directory: server.URL + "/dir", Root: string(root)}
	for name, want := range map[string]string{"zt.example.test": "", "192.0.2.1": addressProfile, "2001:db8::1": addressProfile} {
		order.Name = name
		if got, err := order.profile(t.Context()); got != want || err != nil {
			t.Errorf("profile for %s: %q, %v", name, got, err)
		}
	}
	leaf := &x509.Certificate{Raw: []byte{1}, SerialNumber: big.NewInt(1), AuthorityKeyId: []byte{1}}
	var a advice
	a.update(t.Context(), order, leaf, now)
	a.update(t.Context(), order, leaf, now.Add(time.Hour))
	later := now.Add(2 * time.Hour)
	if len(asked) != 1 || a.isDue(leaf, now) || !a.isDue(leaf, later) || a.isDue(&x509.Certificate{Raw: []byte{2}}, later) {
		t.Errorf("%d questions; renewal in %v", len(asked), a.renewAt.Sub(now))
	}
}

func TestNewLeaderKeepsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		order, clusterTime := Order{Name: "zt.example.test", Placed: 7}, time.Now().Add(48*time.Hour) // this machine's clock is wrong
		last := &records.Retry{Placed: 7, Pause: (16 * time.Minute).Milliseconds(), RetryAt: clusterTime.Add(10 * time.Minute).UnixMilli()}
		var s schedule
		s.resume(order, last, clusterTime)
		early := s.allows(order)
		time.Sleep(10 * time.Minute)
		inTime := s.allows(order)
		s.note()
		if early || !inTime || s.retry != 32*time.Minute {
			t.Errorf("early %v, in time %v, next pause %v", early, inTime, s.retry)
		}
		order.Placed++
		s.resume(order, last, clusterTime)
		if !s.allows(order) {
			t.Error("a new order has to wait")
		}
	})
}

package acme

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"testing/synctest"
	"time"
)

func TestAuthorityAwayForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s schedule
		order, attempts, last := Order{Name: "zt.example.test"}, 0, time.Now()
		for range 24 * time.Hour / checkEvery {
			if time.Sleep(checkEvery); s.allows(order) {
				s.note()
				attempts, last = attempts+1, time.Now()
			}
		}
		if t.Logf("%d attempts", attempts); attempts > 35 || time.Since(last) > retryUpTo {
			t.Errorf("the last one was %v ago", time.Since(last))
		}
		if s.note(); !s.allows(Order{Name: "corrected.example.test"}) {
			t.Error("another name has to wait")
		}
	})
}

func TestRenewalLeavesAThird(t *testing.T) {
	const day = 24 * time.Hour
	issued := time.Now()
	c := &tls.Certificate{Leaf: &x509.Certificate{NotBefore: issued, NotAfter: issued.Add(90 * day)}}
	if !isDue(nil, issued) || isDue(c, issued.Add(59*day)) || !isDue(c, issued.Add(61*day)) {
		t.Error("a certificate for 90 days is not due after 60")
	}
}

package pki_test

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rootd/rootd/transport/pki"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestRenewer runs a virtual year in which the signer is sometimes down for a week. The certificate never expires.
func TestRenewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := authority(t, alice, time.Now())
		b := bundle(t, ca)
		keys := keychain(t, pki.Keys{Credential: credential(t, ca, 3, time.Now(), 0), Bundle: b})
		first := keys.Load().Credential.Self()
		begin := time.Now()
		const year = 365 * 24 * time.Hour
		away := func() bool { // in the third week of four, and never after the year
			return time.Since(begin) < year && time.Since(begin)/(7*24*time.Hour)%4 == 2
		}
		var asked, refused, saved atomic.Int32
		var down atomic.Bool
		r, err := pki.NewRenewer(pki.RenewerOptions{
			Keychain: keys,
			Ask: func(_ context.Context, csr []byte) ([]byte, *pki.Bundle, error) {
				asked.Add(1)
				if away() || down.Load() {
					refused.Add(1)
					return nil, nil, errors.New("no leader")
				}
				chain, err := ca.Sign(csr, pki.Member{Cluster: alice, ID: 3, Name: "m3"}, time.Now(), 0)
				return chain, b, err
			},
			Save:   func(pki.Keys) error { saved.Add(1); return nil },
			Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- r.Run(ctx) }()
		for range 365 {
			time.Sleep(24 * time.Hour)
			if left := time.Until(keys.Load().Credential.Self().NotAfter); left < 24*time.Hour {
				t.Fatalf("%v left", left)
			}
		}
		if s, r := saved.Load(), refused.Load(); s < 12 || s > 20 || r == 0 || r > 2200 { // hourly in 13 weeks, at most
			t.Errorf("saved %d, asked %d, refused %d", s, asked.Load(), r)
		}
		last := keys.Load().Credential.Self()
		if last.KeyHash != first.KeyHash || last.Serial == first.Serial {
			t.Error("renewal must keep the key and change the serial")
		}

		// The signer is down until the certificate has expired. The renewal follows within seconds.
		down.Store(true)
		time.Sleep(time.Until(keys.Load().Credential.Self().NotAfter) + time.Minute)
		down.Store(false)
		time.Sleep(6 * time.Second)
		if left := time.Until(keys.Load().Credential.Self().NotAfter); left < 0 {
			t.Errorf("still expired, since %v", -left)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// TestRenewerRefuses: the renewer refuses an invalid answer and keeps the old keys.
func TestRenewerRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, stranger := authority(t, alice, time.Now()), authority(t, alice, time.Now())
		keys := keychain(t, pki.Keys{Credential: credential(t, ca, 3, time.Now(), 0), Bundle: bundle(t, ca)})
		before := keys.Load().Credential
		sign := func(a *pki.Authority, id pki.MemberID, csr []byte) []byte {
			chain, err := a.Sign(csr, pki.Member{Cluster: alice, ID: id, Name: "m"}, time.Now(), 0)
			if err != nil {
				t.Error(err)
			}
			return chain
		}
		other, err := pki.NewKey()
		if err != nil {
			t.Fatal(err)
		}
		otherCSR, err := pki.NewRequest(other)
		if err != nil {
			t.Fatal(err)
		}
		answers := []func(csr []byte) ([]byte, *pki.Bundle){
			func(csr []byte) ([]byte, *pki.Bundle) { return sign(ca, 4, csr), bundle(t, ca) },       // another member
			func(csr []byte) ([]byte, *pki.Bundle) { return sign(stranger, 3, csr), bundle(t, ca) }, // a CA that is not in the bundle
			func([]byte) ([]byte, *pki.Bundle) { return sign(ca, 3, otherCSR), bundle(t, ca) },      // another key
			func([]byte) ([]byte, *pki.Bundle) { return []byte("x"), bundle(t, ca) },
			func(csr []byte) ([]byte, *pki.Bundle) { return sign(ca, 3, csr), nil },
		}
		var n atomic.Int32
		r, err := pki.NewRenewer(pki.RenewerOptions{
			Keychain: keys,
			Ask: func(_ context.Context, csr []byte) ([]byte, *pki.Bundle, error) {
				chain, b := answers[n.Load()](csr)
				n.Add(1)
				return chain, b, nil
			},
			Save:   func(pki.Keys) error { t.Error("saved"); return nil },
			Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- r.Run(ctx) }()
		time.Sleep(time.Until(before.RenewAt()))
		for int(n.Load()) < len(answers) {
			time.Sleep(time.Second)
			synctest.Wait()
		}
		if int(n.Load()) != len(answers) || keys.Load().Credential != before {
			t.Errorf("%d answers, or other keys", n.Load())
		}
		cancel()
		<-done
	})
}

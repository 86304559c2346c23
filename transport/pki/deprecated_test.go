package pki_test

import (
	"errors"
	"testing"
	"time"

	"github.com/rootd/rootd/transport/pki"
)

func TestCredentialPEM(t *testing.T) {
	now := time.Now()
	ca := authority(t, pki.ClusterID{1}, now)
	want := credential(t, ca, 1, now, time.Hour)
	file, err := want.PEM()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := pki.ParseCredential(file); err != nil || got.Self() != want.Self() {
		t.Errorf("ParseCredential = %v, %v; want %v", got, err, want)
	}
	if _, err := pki.ParseCredential(bundle(t, ca).PEM()); !errors.Is(err, pki.ErrBroken) {
		t.Errorf("ParseCredential of a file without a key = %v; want ErrBroken", err)
	}
}

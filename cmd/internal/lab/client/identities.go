package client

import (
	"bufio"
	"crypto/ecdh"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
)

// Synthetic returns an identity with working keys and a random address that is not derived from them. It takes microseconds instead of a
// second, and the same source gives the same identity. No root accepts it from a HELLO, so it must be imported first.
func Synthetic(src rand.Source) (*vl1.SecretIdentity, error) {
	var raw [8 + 32 + 32]byte
	for i := 0; i < len(raw); i += 8 {
		binary.BigEndian.PutUint64(raw[i:], src.Uint64())
	}
	addr := vl1.AddressFrom(raw[:])
	for addr.Reserved() {
		addr = vl1.Address(src.Uint64() >> 24)
	}
	dh, err := ecdh.X25519().NewPrivateKey(raw[8:40])
	if err != nil {
		return nil, fmt.Errorf("synthetic identity: %w", err)
	}
	sign := ed25519.NewKeyFromSeed(raw[40:72])
	return vl1.ParseSecretIdentity(fmt.Sprintf("%v:0:%x%x:%x", addr, dh.PublicKey().Bytes(), sign.Public(), raw[8:72]))
}

// Synthetics returns n synthetic identities.
func Synthetics(src rand.Source, n int) ([]*vl1.SecretIdentity, error) {
	ids := make([]*vl1.SecretIdentity, n)
	for i := range ids {
		var err error
		if ids[i], err = Synthetic(src); err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// ReadIdentities reads at most n secret identities, one per line. It skips duplicates, empty lines and lines that begin with #.
func ReadIdentities(r io.Reader, n int) ([]*vl1.SecretIdentity, error) {
	var ids []*vl1.SecretIdentity
	seen := make(map[vl1.Address]bool, n)
	sc := bufio.NewScanner(r)
	for line := 1; len(ids) < n && sc.Scan(); line++ {
		text := strings.TrimSpace(sc.Text())
		if text == "" || text[0] == '#' {
			continue
		}
		id, err := vl1.ParseSecretIdentity(text)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		if !seen[id.Address] {
			seen[id.Address] = true
			ids = append(ids, id)
		}
	}
	return ids, sc.Err()
}

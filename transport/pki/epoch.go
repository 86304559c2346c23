package pki

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/input"
)

// Epoch is a generation of a cluster. The first one is zero; each restore from an archive or from the last member starts another.
//
// Each certificate belongs to one epoch. Members of different epochs refuse each other. Both trust the same CA, so the certificate
// of the newer epoch proves to the older one that it is over. The later restore is newer, even if both have the same number.
type Epoch struct {
	Number uint32  // number of restores
	ID     [8]byte // start time in seconds since 1970 (5 bytes) and 3 random bytes; zero in the first epoch
}

// Next returns an epoch that is newer than e.
func (e Epoch) Next(now time.Time) Epoch {
	next := Epoch{Number: e.Number + 1}
	var at [8]byte
	binary.BigEndian.PutUint64(at[:], uint64(max(now.Unix(), 1)))
	copy(next.ID[:5], at[3:])
	_, _ = rand.Read(next.ID[5:]) // never fails
	if next.Compare(e) <= 0 {     // the clock is behind
		binary.BigEndian.PutUint64(next.ID[:], binary.BigEndian.Uint64(e.ID[:])+1<<24)
	}
	return next
}

// Compare compares two epochs like [cmp.Compare]: the newer one is greater.
func (e Epoch) Compare(o Epoch) int { return bytes.Compare(e.ID[:], o.ID[:]) }

// Began returns when the epoch began, by the clock of the machine that restored the cluster, in ms since 1970; 0 for the first epoch.
func (e Epoch) Began() int64 {
	var b [8]byte
	copy(b[3:], e.ID[:5])
	return 1000 * int64(binary.BigEndian.Uint64(b[:]))
}

// String returns "0", or the number, a dot and 16 hexadecimal digits.
func (e Epoch) String() string {
	if e == (Epoch{}) {
		return "0"
	}
	return strconv.FormatUint(uint64(e.Number), 10) + "." + hex.EncodeToString(e.ID[:])
}

// ParseEpoch reads the result of [Epoch.String].
func ParseEpoch(s string) (e Epoch, err error) {
	number, id, _ := strings.Cut(s, ".")
	n, err := strconv.ParseUint(number, 10, 32)
	if err == nil && len(id) == 2*len(e.ID) {
		e.Number = uint32(n)
		_, err = hex.Decode(e.ID[:], []byte(id))
	}
	if err != nil || e.String() != s {
		return Epoch{}, fmt.Errorf("epoch %q: want 0, or a number, a dot and 16 lower-case hexadecimal digits", input.Clip(s))
	}
	return e, nil
}

// sameEpoch returns an error if the peer belongs to another epoch.
func sameEpoch(own Epoch, p Peer) error {
	switch p.Epoch.Compare(own) {
	case 1:
		return &Error{
			Err:  ErrSuperseded,
			Why:  fmt.Sprintf("this server belongs to epoch %v of the cluster, which is over: %v belongs to epoch %v", own, p, p.Epoch),
			Hint: "the cluster was restored: stop this server, move its data directory away, join again with a new token",
		}
	case -1:
		return &Error{
			Err:  ErrSuperseded,
			Why:  fmt.Sprintf("%v belongs to epoch %v of the cluster, which is over: this is epoch %v", p, p.Epoch, own),
			Hint: "the cluster was restored: stop that server, move its data directory away, join again with a new token",
		}
	}
	return nil
}

package vl1

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// AddressLen is the size of an address on the wire, in bytes.
const AddressLen = 5

// Address is the 40-bit ZeroTier address of a node, in the low 40 bits.
type Address uint64

// ErrAddress is returned for text that is not an address of ten hexadecimal digits.
var ErrAddress = errors.New("not a ZeroTier address (ten hexadecimal digits)")

// ParseAddress reads the ten hexadecimal digits of an address, in either case.
func ParseAddress(s string) (Address, error) {
	a, err := strconv.ParseUint(s, 16, 8*AddressLen)
	if err != nil || len(s) != 2*AddressLen {
		return 0, fmt.Errorf("%q: %w", s, ErrAddress)
	}
	return Address(a), nil
}

// ParseAddressRange returns the first and the last address that begin with some digits.
func ParseAddressRange(prefix string) (first, last Address, err error) {
	if missing := 2*AddressLen - len(prefix); missing >= 0 {
		if first, err = ParseAddress(prefix + strings.Repeat("0", missing)); err == nil {
			return first, first | (1<<(4*missing) - 1), nil
		}
	}
	return 0, 0, fmt.Errorf("%q is not the beginning of an address (up to ten hexadecimal digits)", prefix)
}

// AddressFrom reads the five big-endian bytes at the start of b. It panics if b is shorter.
func AddressFrom(b []byte) Address {
	_ = b[4]
	return Address(b[0])<<32 | Address(b[1])<<24 | Address(b[2])<<16 | Address(b[3])<<8 | Address(b[4])
}

// Put writes the address as five big-endian bytes at the start of b. It panics if b is shorter.
func (a Address) Put(b []byte) {
	_ = b[4]
	b[0], b[1], b[2], b[3], b[4] = byte(a>>32), byte(a>>24), byte(a>>16), byte(a>>8), byte(a)
}

// Append appends the address as five big-endian bytes.
func (a Address) Append(b []byte) []byte {
	return append(b, byte(a>>32), byte(a>>24), byte(a>>16), byte(a>>8), byte(a))
}

// Reserved reports whether no node can have the address: zero, and everything that begins with the byte 0xff, which marks a fragment
// on the wire.
func (a Address) Reserved() bool { return a == 0 || a>>32 == 0xff || a>>40 != 0 }

func (a Address) String() string               { return fmt.Sprintf("%010x", uint64(a)) }
func (a Address) MarshalText() ([]byte, error) { return []byte(a.String()), nil }

func (a *Address) UnmarshalText(b []byte) (err error) {
	*a, err = ParseAddress(string(b))
	return err
}

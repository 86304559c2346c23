package network

import (
	"fmt"
	"strings"

	"github.com/rootd/rootd/transport/vl1"
)

// distinctNamesLevel is the feature level from which the name of a network must not be mistakable for another network.
const distinctNamesLevel = 6

// checkNameFree refuses a name under which an operator could mean another network. Any number of networks may be without a name.
func (w *Writer) checkNameFree(n *Network) error {
	if n.Name == "" {
		return nil
	}
	isStrict, lower := w.level >= distinctNamesLevel, lowerASCII(n.Name)
	if isStrict && n.NameLooksLikeOtherID() {
		return fmt.Errorf("%w name: %s could be taken for the ID of another network; choose another name", ErrInvalid, n.Name)
	}
	for other := range w.s.Networks() {
		differsInCase := isStrict && other.ID != n.ID && lowerASCII(other.Name) == lower
		if other.Name == n.Name || differsInCase {
			return fmt.Errorf("%w name: network %s is already called %s; choose another name", ErrInvalid, other.ID, other.Name)
		}
	}
	return nil
}

// NameLooksLikeOtherID reports whether the name could be taken for the ID of another network. It looks only at the form: comparing with
// the IDs that exist would reveal them to a token for one network.
func (n *Network) NameLooksLikeOtherID() bool {
	lower := lowerASCII(n.Name)
	return looksLikeID(lower) && !strings.HasPrefix(n.ID.String(), lower)
}

// looksLikeID reports whether a text is the address of a controller followed by at least one more digit of a network ID.
func looksLikeID(text string) bool {
	const controllerDigits, idDigits = 2 * vl1.AddressLen, 16
	return len(text) > controllerDigits && len(text) <= idDigits && strings.Trim(text, "0123456789abcdef") == ""
}

// lowerASCII is used in place of [strings.ToLower], whose tables change with the version of Go. All members must get the same result.
func lowerASCII(text string) string {
	return strings.Map(func(c rune) rune {
		if 'A' <= c && c <= 'Z' {
			return c + 'a' - 'A'
		}
		return c
	}, text)
}

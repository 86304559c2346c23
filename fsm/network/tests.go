package network

import "fmt"

// Limits of [Network.Tests].
const (
	MaxTests     = 200
	maxTestLen   = 500      // bytes of one test
	maxTestBytes = 16 << 10 // of all tests
)

// checkTests does not parse the tests: members of different versions must accept the same log entries.
func (n *Network) checkTests() error {
	size := 0
	for _, test := range n.Tests {
		if err := checkText("test", test, maxTestLen); err != nil {
			return err
		}
		size += len(test)
	}
	if len(n.Tests) > MaxTests || size > maxTestBytes {
		return fmt.Errorf("%w tests: %d with %d bytes, at most %d with %d", ErrInvalid, len(n.Tests), size, MaxTests, maxTestBytes)
	}
	return nil
}

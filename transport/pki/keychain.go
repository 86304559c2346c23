package pki

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// Keys are the certificate that a member presents and the CAs that it trusts.
type Keys struct {
	Credential *Credential
	Bundle     *Bundle
}

// check returns an error if the keys do not belong together. It ignores the time.
func (k *Keys) check() error {
	if k.Credential == nil || k.Bundle == nil {
		return errors.New("keys without certificate or CA bundle")
	}
	if self := k.Credential.self; !k.Bundle.Has(self.CA) {
		return &Error{
			Err:  ErrUntrusted,
			Why:  fmt.Sprintf("certificate of this member is signed by CA %s, which is not in the CA bundle", self.CA.Short()),
			Hint: "if the CA was rotated while this member was away: join again with a new token",
		}
	}
	return nil
}

// Keychain holds a member's current keys. They can be replaced while connections exist: each handshake uses the current ones. Any
// goroutine may use it.
type Keychain struct {
	current atomic.Pointer[Keys]
}

// NewKeychain returns a keychain with the keys.
func NewKeychain(k Keys) (*Keychain, error) {
	c := new(Keychain)
	if err := c.Swap(k); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Keychain) Load() Keys { return *c.current.Load() }

// Swap replaces the keys. If they do not belong together, it returns an error and keeps the old ones.
func (c *Keychain) Swap(k Keys) error {
	if err := k.check(); err != nil {
		return err
	}
	c.current.Store(&k)
	return nil
}

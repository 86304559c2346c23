package records

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"

	"github.com/rootd/rootd/transport/vl1"
)

// Key seals texts for those who have the root's secret: the members, and whoever can open the secrets of an archive.
type Key struct{ aead cipher.AEAD }

// NewKey derives the key of a root.
func NewKey(root *vl1.SecretIdentity) Key {
	// These fail only for wrong sizes.
	secret, _ := hkdf.Key(sha256.New, []byte(root.SecretString()), nil, "rootd backups", 32)
	block, _ := aes.NewCipher(secret)
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return Key{aead}
}

// Seal encrypts a text. It opens only with the same label.
func (k Key) Seal(label string, text []byte) []byte {
	return k.aead.Seal(nil, nil, text, []byte(label))
}

var errForged = errors.New("damaged, or not sealed by this root")

// Open reverses Seal.
func (k Key) Open(label string, sealed []byte) ([]byte, error) {
	text, err := k.aead.Open(nil, nil, sealed, []byte(label))
	if err != nil {
		return nil, errForged
	}
	return text, nil
}

package network

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"

	"github.com/rootd/rootd/transport/vl1"
)

// Controller is an additional identity whose networks the cluster serves. Its secret is in the log, encrypted with a key that is derived from
// the secret of the cluster's own identity. Only members have that secret.
type Controller struct {
	Identity vl1.Identity
	Added    int64  // ms since 1970
	Sealed   []byte // see [Seal]
}

// MaxControllers is the maximum number of identities that a cluster serves in addition to its own.
const MaxControllers = 100

const sealedLen = 2*vl1.SecretKeyLen + 16 // hexadecimal digits and the tag of AES-GCM

// Seal encrypts the secret of an identity for the members of a cluster. The nonce is fixed, which is safe because each key encrypts only one
// text.
func Seal(root, id *vl1.SecretIdentity) ([]byte, error) {
	aead, err := sealingKey(root, &id.Identity)
	if err != nil {
		return nil, err
	}
	secret := id.SecretString()[len(id.Identity.String())+1:]
	return aead.Seal(nil, make([]byte, aead.NonceSize()), []byte(secret), nil), nil
}

// Open decrypts the identity of a controller.
func (c *Controller) Open(root *vl1.SecretIdentity) (*vl1.SecretIdentity, error) {
	aead, err := sealingKey(root, &c.Identity)
	if err != nil {
		return nil, err
	}
	secret, err := aead.Open(nil, make([]byte, aead.NonceSize()), c.Sealed, nil)
	if err != nil {
		return nil, fmt.Errorf("open the secret of controller %s: it was sealed for another root identity than %s", c.Identity.Address, root.Address)
	}
	return vl1.ParseSecretIdentity(c.Identity.String() + ":" + string(secret))
}

// sealingKey derives a key for one identity from the root's secret.
func sealingKey(root *vl1.SecretIdentity, id *vl1.Identity) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, []byte(root.SecretString()), nil, "rootd controller "+id.String(), 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

package pki

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"

	"github.com/rootd/rootd/transport/input"
)

const (
	pemKey         = "PRIVATE KEY" // PKCS #8
	pemCertificate = "CERTIFICATE"

	maxPEM          = 64 << 10 // largest file in bytes
	maxCertificates = 8        // in one file
)

// parsePEM reads a file with certificates and at most one private key. Other content is an error.
func parsePEM(what string, b []byte) (certs []*x509.Certificate, key ed25519.PrivateKey, err error) {
	broken := func(format string, args ...any) error {
		return &Error{Err: ErrBroken, Why: what + ": " + fmt.Sprintf(format, args...), Hint: "restore the file from a backup, or join again"}
	}
	if len(b) > maxPEM {
		return nil, nil, broken("too large (%d bytes)", len(b))
	}
	text, err := input.Text(b)
	if err != nil {
		return nil, nil, &Error{Err: ErrBroken, Why: what + ": " + err.Error(), Hint: input.Hint}
	}
	b = []byte(text)
	for n := 1; len(bytes.TrimSpace(b)) > 0; n++ {
		if !bytes.HasPrefix(bytes.TrimSpace(b), []byte("-----BEGIN ")) {
			return nil, nil, broken("block %d is not in PEM format", n)
		}
		block, rest := pem.Decode(b)
		if block == nil {
			return nil, nil, broken("block %d is not in PEM format", n)
		}
		b = rest
		switch block.Type {
		case pemCertificate:
			cert, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				return nil, nil, broken("certificate in block %d: %v", n, err)
			}
			if certs = append(certs, cert); len(certs) > maxCertificates {
				return nil, nil, broken("more than %d certificates", maxCertificates)
			}
		case pemKey:
			if key != nil {
				return nil, nil, broken("more than one private key")
			}
			k, err := x509.ParsePKCS8PrivateKey(block.Bytes)
			if err != nil {
				return nil, nil, broken("private key in block %d is damaged", n) // the cause could quote the key
			}
			var ok bool
			if key, ok = k.(ed25519.PrivateKey); !ok {
				return nil, nil, broken("private key in block %d is not an Ed25519 key", n)
			}
		default:
			return nil, nil, broken("block %d is a %q", n, input.Clip(block.Type))
		}
	}
	return certs, key, nil
}

func certificatePEM(cert *x509.Certificate) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: cert.Raw})
}

func keyPEM(key secret) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key.Reveal())
	if err != nil {
		return nil, fmt.Errorf("encode private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der}), nil
}

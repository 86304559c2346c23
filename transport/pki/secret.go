package pki

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
)

// Hidden is a secret that fmt, loggers and encoders cannot print, because a function returns it and reflection does not call
// functions. It prints as "hidden". The zero value holds no secret.
type Hidden[T any] struct {
	reveal func() T
}

// Hide returns the hidden secret. The caller must not change it afterwards.
func Hide[T any](secret T) Hidden[T] { return Hidden[T]{func() T { return secret }} }

// Reveal returns the secret. The caller must not change it.
func (h Hidden[T]) Reveal() (secret T) {
	if h.reveal != nil {
		secret = h.reveal()
	}
	return secret
}

func (Hidden[T]) Format(w fmt.State, _ rune)   { _, _ = io.WriteString(w, "hidden") }
func (Hidden[T]) LogValue() slog.Value         { return slog.StringValue("hidden") }
func (Hidden[T]) MarshalText() ([]byte, error) { return []byte("hidden"), nil }

type secret = Hidden[ed25519.PrivateKey]

func keyPEM(key secret) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(key.Reveal())
	if err != nil {
		return nil, fmt.Errorf("encode private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: der}), nil
}

package admin

import (
	"context"
	"net/http"
)

// IdempotencyHeader carries a key that the caller chooses for a change. Requests with the same key take effect once.
const IdempotencyHeader = "Idempotency-Key"

type idempotencyKey struct{}

// WithIdempotencyKey returns a context in which a [Client] sends its change with this key.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, idempotencyKey{}, key)
}

func setIdempotencyKey(req *http.Request) {
	if key, ok := req.Context().Value(idempotencyKey{}).(string); ok && req.Method != http.MethodGet {
		req.Header.Set(IdempotencyHeader, key)
	}
}

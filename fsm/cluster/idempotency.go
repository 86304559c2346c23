package cluster

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"time"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/transport/admin"
)

// Idempotency gives all requests with one idempotency key the same answer, at any member. The log stores the key with the change, and the
// answer after it: see [lateAnswers].
type Idempotency struct {
	self
	secret []byte // of the root's identity, which all members have and the log has not
	late   *lateAnswers
}

var _ admin.Committer = (*Cluster)(nil)

// storeAnswerWithin is how long an answer waits until the log has it. A change that was made must be reported, even if the quorum is gone.
const storeAnswerWithin = 3 * time.Second

// keysPerCredentialLevel is the feature level from which a key belongs to one credential, and not to its name. All members must derive
// the same ID, because a retry may reach any of them.
const keysPerCredentialLevel = 6

// keyedAttempt is the key of the request that a context belongs to.
type keyedAttempt struct {
	fsm.Key
	vault vault
}

type keyedAttemptKey struct{}

// keyOf returns the key that a change uses up, or nil.
func keyOf(ctx context.Context) *fsm.Key {
	k, ok := ctx.Value(keyedAttemptKey{}).(*keyedAttempt)
	attempt := admin.AttemptOf(ctx)
	if !ok || attempt == nil || attempt.IsStep {
		return nil
	}
	key := k.Key
	key.Expected = k.vault.seal(attempt.Expected)
	return &key
}

// Once implements [admin.Committer]. Below feature level 4, the log cannot store keys, and Once ignores them.
func (o *Idempotency) Once(ctx context.Context, what string, q *admin.KeyedRequest, run admin.RunFunc) (admin.Reply, error) {
	switch remembers, err := o.log.takesRequests(ctx, what); {
	case err != nil:
		return admin.Reply{}, err
	case !remembers:
		return run(ctx), nil
	}
	k, err := o.newAttempt(q)
	if err != nil {
		return admin.Reply{}, err
	}
	ctx = context.WithValue(ctx, keyedAttemptKey{}, k)
	attempt := admin.AttemptOf(ctx)
	var reply *admin.Reply // of the last run
	began, hasWaited := time.Now(), false
	for {
		use, used := o.view.State().KeyUse(k.ID)
		switch {
		case used && use.Fingerprint != k.Fingerprint:
			return admin.Reply{}, &admin.Error{
				Status: http.StatusUnprocessableEntity, What: what,
				Why:  "this " + admin.IdempotencyHeader + " was used for another request",
				Hint: "choose a new key for each change, such as a UUID",
			}
		case len(use.Answer) > 0:
			first, err := k.vault.openReply(use.Answer)
			first.Replayed = reply == nil || use.Attempt != k.Attempt
			return first, err
		case used && use.Attempt != k.Attempt && !hasWaited:
			o.late.await(ctx, k.ID)
			hasWaited = true
			continue
		case used && use.Attempt != k.Attempt && !attempt.Repeated:
			expected, _ := k.vault.open(use.Expected) // without it, the answer is made from the state
			*attempt = admin.Attempt{Repeated: true, Expected: expected}
		case reply != nil:
			return *reply, nil
		}
		reply = new(run(ctx))
		reply.Replayed = attempt.Repeated
		answer := k.answer(attempt, *reply)
		isPlainSuccess := attempt.Made && !attempt.Repeated && reply.Status < http.StatusBadRequest
		if answer == nil || isPlainSuccess && o.late.add(answer, began) {
			continue
		}
		if err := o.store(ctx, answer); err != nil && reply.Status >= http.StatusBadRequest {
			return admin.Reply{}, admin.Unknown(what, err) // an earlier attempt may still arrive, and succeed
		}
	}
}

// newAttempt derives the ID of a key and the secret of its answers. Neither can be guessed from the log or an archive,
// however weak the key.
func (o *Idempotency) newAttempt(q *admin.KeyedRequest) (*keyedAttempt, error) {
	k := new(keyedAttempt)
	info := fmt.Sprintf("rootd idempotency key %q %q", q.Caller, q.Key)
	if q.Credential != "" && o.view.State().Feature() >= keysPerCredentialLevel {
		info += " " + q.Credential
	}
	derived, err := hkdf.Key(sha256.New, o.secret, nil, info, len(k.ID)+32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(derived[copy(k.ID[:], derived):])
	if err != nil {
		return nil, err
	}
	copy(k.Fingerprint[:], q.Fingerprint)
	_, _ = rand.Read(k.Attempt[:]) // never fails
	k.vault.AEAD, err = cipher.NewGCMWithRandomNonce(block)
	return k, err
}

// answer returns a final answer in the form of the log, or nil. A status 5xx is not final: the next attempt may succeed.
func (k *keyedAttempt) answer(attempt *admin.Attempt, reply admin.Reply) *fsm.Answer {
	if reply.Status >= http.StatusInternalServerError {
		return nil
	}
	sealed := k.vault.sealReply(reply)
	if sealed == nil {
		return nil
	}
	return &fsm.Answer{Key: k.Key, Made: attempt.Made || attempt.Repeated, Data: sealed}
}

func (o *Idempotency) store(ctx context.Context, answer *fsm.Answer) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeAnswerWithin)
	defer cancel()
	_, err := o.log.Propose(ctx, answer)
	return err
}

package link

import (
	"bytes"
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rootd/rootd/transport/wait"
)

// Two members agree on keys by an offer and an answer, see [hello]. These travel over a channel that authenticates both sides, so they
// carry no signature.
//
// The keys are HKDF-SHA256 of the X25519 result, with the salt "rootd link 1" and offer + answer as info: 32 bytes for
// the direction from offerer to answerer, then 32 for the other. The info binds both members, epochs and indexes.
const (
	helloLen    = 64
	helloOffer  = 1
	helloAnswer = 2
	helloMagic  = "RDL\x01"
	keySalt     = "rootd link 1"
	keyLen      = 32
)

const (
	exchangeTimeout = 10 * time.Second
	firstRetry      = 250 * time.Millisecond
	maxRetry        = 10 * time.Second
	maxGeneration   = 1 << 31
	offerBurst      = 64 // offers of one member that are accepted at once

	// lifetimes is how many times RotateAfter a session is used if nothing replaces it.
	lifetimes = 6
	// maxSessions bounds the sessions of a member: the one in use, one being agreed by each side, and replaced ones.
	maxSessions = 8
	// keyringSlots bounds the sessions of a link; a power of two.
	keyringSlots = 4096
)

var (
	errRemoved = errors.New("the member has been removed")
	errFull    = errors.New("no room for another session")
	errTooMany = errors.New("too many offers: the member offers keys in a loop")

	errExpectsKeys = errors.New("the member is changing to a new process")
)

// hello is an offer or an answer as it is sent, 64 bytes, big-endian.
type hello struct {
	Magic      [4]byte // "RDL" and the version, 1
	What       byte    // 1 offer, 2 answer
	_          [3]byte
	From, To   uint16 // members
	Epoch      uint64 // of the sender: random, new at each start of the process
	Generation uint32 // higher than that of any session the sender knows. The answer decides
	Index      uint32 // that the other side must put into the datagrams of this session
	_          [4]byte
	Public     [32]byte // X25519 key, used for this exchange only
}

func (h *hello) encode() []byte {
	h.Magic = [4]byte([]byte(helloMagic))
	b, _ := binary.Append(nil, binary.BigEndian, h) // its size is fixed
	return b
}

// parseHello decodes an offer or answer. It accepts only what encode produces.
func parseHello(b []byte, what byte) (h hello, err error) {
	switch {
	case len(b) != helloLen:
		return h, fmt.Errorf("%d bytes, want %d", len(b), helloLen)
	case string(b[:4]) != helloMagic:
		return h, fmt.Errorf("begins with %q: another version of the link", b[:4])
	case b[4] != what:
		return h, fmt.Errorf("kind %d, want %d", b[4], what)
	}
	if _, err := binary.Decode(b, binary.BigEndian, &h); err != nil {
		return h, err
	}
	if !bytes.Equal(h.encode(), b) {
		return h, errors.New("reserved bytes are not zero")
	}
	return h, nil
}

// parseAnswer decodes the answer to an offer.
func parseAnswer(b []byte, offer *hello) (hello, error) {
	h, err := parseHello(b, helloAnswer)
	switch {
	case err != nil:
		return h, fmt.Errorf("answer: %w", err)
	case h.From != offer.To || h.To != offer.From:
		return h, fmt.Errorf("answer: it is from member %d to member %d", h.From, h.To)
	case h.Generation < offer.Generation:
		return h, fmt.Errorf("answer: its key generation %d is older than the offered %d", h.Generation, offer.Generation)
	}
	return h, nil
}

// agree computes the shared secret of an exchange. It rejects public keys of low order.
func agree(own *ecdh.PrivateKey, other [32]byte) ([]byte, error) {
	public, err := ecdh.X25519().NewPublicKey(other[:])
	if err != nil {
		return nil, err
	}
	return own.ECDH(public)
}

// deriveKeys creates the two ciphers of a session. The result "there" is for datagrams from offerer to answerer.
func deriveKeys(secret, offer, answer []byte) (there, back cipher.AEAD, err error) {
	keys, err := hkdf.Key(sha256.New, secret, []byte(keySalt), string(offer)+string(answer), 2*keyLen)
	if err != nil {
		return nil, nil, err
	}
	if there, err = newAEAD(keys[:keyLen]); err != nil {
		return nil, nil, err
	}
	back, err = newAEAD(keys[keyLen:])
	return there, back, err
}

// newAEAD returns AES-256-GCM. With AES instructions it takes two thirds of the time of ChaCha20-Poly1305.
func newAEAD(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// session is a pair of keys shared with a member, one for each direction. Senders take counters and encrypt; readers
// decrypt and check the replay window.
//
// Both members put their sessions in the same order, see after, and use the last one that the other side has.
type session struct {
	member     *member
	generation uint32
	offerer    uint16 // member that made the offer
	created    int64  // link's clock, ns
	local      uint32 // index in received datagrams
	remote     uint32 // index in sent datagrams
	seal, open cipher.AEAD
	agreement  agreement // for a process that takes over
	limit      uint64    // counters from here on are not used

	rotate atomic.Bool  // half of the counters are used: time for a new session
	heard  atomic.Bool  // the other side has the keys too
	until  atomic.Int64 // datagrams are accepted before this moment, link's clock

	_       [64]byte // keeps the counter on its own cache line
	counter atomic.Uint64
	_       [56]byte

	mu  sync.Mutex // guards win
	win window
}

// nonce is scratch memory for encryption. On the stack it would escape to the heap.
type nonce [12]byte

func (n *nonce) set(counter uint64) []byte {
	binary.BigEndian.PutUint64(n[4:], counter)
	return n[:]
}

// after reports whether s follows other: by generation, then by the number of the offerer.
func (s *session) after(other *session) bool {
	return other == nil || cmp.Or(cmp.Compare(s.generation, other.generation), cmp.Compare(s.offerer, other.offerer)) > 0
}

// take reserves n consecutive counters and returns the first. It returns false when the keys are used up.
func (s *session) take(n uint64) (first uint64, ok bool) {
	end := s.counter.Add(n)
	if end > s.limit/2 && !s.rotate.Load() && s.rotate.CompareAndSwap(false, true) {
		s.member.link.wakeUp()
	}
	return end - n, end <= s.limit
}

// encrypt turns the content b[headerLen:n] into a datagram, in place, and returns its length.
func (s *session) encrypt(b []byte, n int, counter uint64, scratch *nonce) int {
	putHeader(b, s.remote, counter)
	return headerLen + len(s.seal.Seal(b[headerLen:headerLen], scratch.set(counter), b[headerLen:n], b[:headerLen]))
}

// decrypt returns the content of a datagram, decrypted in place. It does not check for replays.
func (s *session) decrypt(b []byte, counter uint64, scratch *nonce) ([]byte, error) {
	return s.open.Open(b[headerLen:headerLen], scratch.set(counter), b[headerLen:], b[:headerLen])
}

// fresh reports whether an authentic datagram is not a replay.
func (s *session) fresh(counter uint64) bool {
	s.mu.Lock()
	ok := s.win.take(counter)
	s.mu.Unlock()
	return ok
}

// windowWords is the number of words in the bitmap of a replay window; a power of two.
const windowWords = 128

// WindowSize is how far a datagram may be behind the latest one of its session. Older ones are refused. Several workers
// take counters at their own pace, and one that was descheduled for some milliseconds must not lose its batch.
const WindowSize = (windowWords - 1) * 64

// window is a replay window as in RFC 6479: a ring of words, in which the word after the latest counter is always
// incomplete. The zero value is ready for use.
type window struct {
	next uint64 // the latest counter plus 1
	bits [windowWords]uint64
}

// take records a counter. It returns false if the counter was recorded before or is too old.
func (w *window) take(counter uint64) bool {
	if counter >= w.next {
		if counter == ^uint64(0) {
			return false // next would overflow
		}
		if w.next > 0 {
			last, now := (w.next-1)/64, counter/64
			for i := last + 1; i <= min(now, last+windowWords); i++ {
				w.bits[i%windowWords] = 0
			}
		}
		w.next = counter + 1
	} else if w.next-1-counter >= WindowSize {
		return false
	}
	word, bit := &w.bits[counter/64%windowWords], uint64(1)<<(counter%64)
	if *word&bit != 0 {
		return false
	}
	*word |= bit
	return true
}

// keyring finds the session of a datagram by the index in its header. The low bits of an index are a slot. The other
// bits are random, so that late datagrams of an earlier session do not find a later one.
//
// Readers load a slot without a lock. Slots are reserved, filled and emptied under the link's mutex.
type keyring struct {
	slots    [keyringSlots]atomic.Pointer[session]
	reserved [keyringSlots]bool
	hint     uint32 // slot reserved last
}

// find returns the session with an index, or nil.
func (k *keyring) find(index uint32) *session {
	if s := k.slots[index%keyringSlots].Load(); s != nil && s.local == index {
		return s
	}
	return nil
}

// reserve returns an unused index. It returns false if there is none.
func (k *keyring) reserve() (index uint32, ok bool) {
	for range keyringSlots {
		k.hint = (k.hint + 1) % keyringSlots
		if !k.reserved[k.hint] {
			k.reserved[k.hint] = true
			return uint32(mathrand.Uint64())&^(keyringSlots-1) | k.hint, true
		}
	}
	return 0, false
}

// put adds a session under the index it has reserved.
func (k *keyring) put(s *session) { k.slots[s.local%keyringSlots].Store(s) }

// release frees an index and removes its session.
func (k *keyring) release(index uint32) {
	k.slots[index%keyringSlots].Store(nil)
	k.reserved[index%keyringSlots] = false
}

// HandleOffer accepts an offer that a member's [Exchange] delivered, and returns the answer. The caller has
// authenticated the member. Errors: [ErrUnknownMember], [ErrClosed], or why the offer is refused.
func (l *Link) HandleOffer(from uint16, offer []byte) (answer []byte, err error) {
	answer, err = l.handleOffer(from, offer)
	if err != nil {
		add(&l.counters.RefusedOffers, 1)
		return nil, fmt.Errorf("link: offer of member %d: %w", from, err)
	}
	return answer, nil
}

func (l *Link) handleOffer(from uint16, offer []byte) ([]byte, error) {
	m := l.members.Load().get(from)
	if m == nil {
		return nil, ErrUnknownMember
	}
	h, err := parseHello(offer, helloOffer)
	if err != nil {
		return nil, err
	}
	switch {
	case h.From != from || h.To != l.o.Self:
		return nil, fmt.Errorf("it is from member %d to member %d", h.From, h.To)
	case h.Generation >= maxGeneration:
		return nil, fmt.Errorf("generation %d is out of range", h.Generation)
	}
	if !l.mayOffer(m) {
		return nil, errTooMany
	}
	own, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	secret, err := agree(own, h.Public)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	reply := hello{What: helloAnswer, From: l.o.Self, To: from, Epoch: l.epoch, Public: [32]byte(own.PublicKey().Bytes())}
	if reply.Generation = h.Generation; h.Epoch == m.epoch { // otherwise it has restarted and lost its sessions
		reply.Generation = max(h.Generation, m.generation+1)
	}
	if reply.Index, err = l.reserve(m); err != nil {
		return nil, err
	}
	answer := reply.encode()
	if err := l.establish(m, &h, &reply, secret, offer, answer, from); err != nil {
		return nil, err
	}
	return answer, nil
}

// mayOffer limits the key agreements that a member can cause. A healthy member offers at most once in a probe interval,
// and only while it receives nothing.
func (l *Link) mayOffer(m *member) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, each := l.now(), int64(l.o.OfferInterval)
	if m.offers = max(m.offers, now); m.offers-now > (offerBurst-1)*each {
		return false
	}
	m.offers += each
	return true
}

// reserve returns an index for a session with a member. The link is locked.
func (l *Link) reserve(m *member) (uint32, error) {
	switch {
	case l.closed:
		return 0, ErrClosed
	case m.removed:
		return 0, errRemoved
	case l.expectsKeys:
		return 0, errExpectsKeys
	}
	index, ok := l.keys.reserve()
	if !ok {
		return 0, errFull
	}
	return index, nil
}

// establish creates and installs the session of an offer and its answer. The index in own is reserved; establish
// releases it on failure. The link is locked.
func (l *Link) establish(m *member, other, own *hello, secret, offer, answer []byte, offerer uint16) error {
	s := &session{
		member: m, offerer: offerer, created: l.now(), local: own.Index, remote: other.Index,
		generation: max(own.Generation, other.Generation),
	}
	if err := l.setKeys(s, agreement{secret, bytes.Clone(offer), bytes.Clone(answer)}); err != nil {
		l.keys.release(own.Index)
		return err
	}
	l.install(s, other.Epoch)
	return nil
}

// setKeys gives a new session its ciphers.
func (l *Link) setKeys(s *session, a agreement) error {
	there, back, err := deriveKeys(a.Secret, a.Offer, a.Answer)
	s.seal, s.open, s.agreement, s.limit = there, back, a, 2*l.o.RotatePackets
	if s.offerer != l.o.Self {
		s.seal, s.open = back, there
	}
	return err
}

// install adds a new session of a member. The link is locked.
//
// The offerer may encrypt with it at once, because the answer proves that the other side has it. The answerer waits for
// a datagram of it. A session that was never used by the other side is replaced by the next one of the same offerer:
// its exchange has failed.
func (l *Link) install(s *session, epoch uint64) {
	m := s.member
	if m.epoch != epoch { // the member has restarted and has lost all earlier keys
		l.dropSessions(m, func(*session) bool { return true })
		m.epoch, m.generation, m.epochSince = epoch, 0, s.created
		m.noStreams, m.nextDial = false, 0 // it may run another version now
		m.dialSoon(s.created)
	}
	l.dropSessions(m, func(o *session) bool { return !o.heard.Load() && o.offerer == s.offerer })
	for len(m.sessions) >= maxSessions {
		oldest := m.sessions[0]
		l.dropSessions(m, func(o *session) bool { return o == oldest })
	}
	s.until.Store(s.created + lifetimes*int64(l.o.RotateAfter) + int64(l.o.Overlap))
	m.generation = max(m.generation, s.generation)
	m.agreed = s.created
	m.sessions = append(m.sessions, s)
	l.keys.put(s)
	l.choose(m)
	add(&l.counters.Agreed, 1)
}

// confirm records that the other side has the keys of a session. From now on it may be used, and the other side will
// not use earlier ones any more: they are accepted for the overlap only. confirm returns false if this was already recorded.
func (l *Link) confirm(s *session, now int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.heard.Swap(true) {
		return false
	}
	end := now + int64(l.o.Overlap)
	for _, o := range s.member.sessions {
		if s.after(o) && o.until.Load() > end {
			o.until.Store(end)
		}
	}
	l.choose(s.member)
	return true
}

// choose selects the session to encrypt with: the last one that the other side has and that is not too old. The link is
// locked.
func (l *Link) choose(m *member) {
	var best *session
	oldest := l.now() - lifetimes*int64(l.o.RotateAfter)
	for _, s := range m.sessions {
		if (s.heard.Load() || s.offerer == l.o.Self) && s.created > oldest && s.after(best) {
			best = s
		}
	}
	m.sending.Store(best)
}

// dropSessions removes the sessions for which drop returns true. The link is locked.
func (l *Link) dropSessions(m *member, drop func(*session) bool) {
	before := len(m.sessions)
	m.sessions = slices.DeleteFunc(m.sessions, func(s *session) bool {
		if !drop(s) {
			return false
		}
		l.keys.release(s.local)
		return true
	})
	if len(m.sessions) != before {
		l.choose(m)
	}
}

// wantsExchange reports whether it is time to offer new keys to a member. The link is locked.
func (l *Link) wantsExchange(m *member, now int64) bool {
	if m.exchanging || m.removed || now < m.nextTry {
		return false
	}
	s := m.sending.Load()
	if s == nil { // wait if the other side has just made an offer: it is about to use it
		n := len(m.sessions)
		return n == 0 || now-m.sessions[n-1].created >= int64(l.o.ProbeInterval)
	}
	// The member with the lower number replaces old keys, the other one only if that does not happen.
	due := int64(l.o.RotateAfter)
	if l.o.Self > m.id {
		due += due / 8
	}
	// No datagrams: the other side may have lost the keys. If streams work, UDP may simply be blocked, and new keys
	// do not help: try less and less often.
	timeout := int64(l.deadAfter())
	if m.stream.Load() != nil {
		timeout <<= min(m.silentExchanges, 5)
	}
	silent := min(m.udpSilence(now), now-s.created)
	return s.rotate.Load() || now-s.created >= due || silent >= timeout
}

// exchange offers new keys to a member, and schedules the next try.
func (l *Link) exchange(ctx context.Context, m *member) {
	began := l.now()
	err := l.offer(ctx, m)
	failures, wait := l.exchanged(m, err)
	switch {
	case ctx.Err() != nil || errors.Is(err, errRemoved):
	case err == nil && failures > 0:
		l.log.Info("keys agreed again", "member", m.String(), "duration", time.Duration(l.now()-began))
	case err != nil:
		add(&l.counters.FailedExchanges, 1)
		if failures == 0 { // log the first failure only
			l.log.Warn("key exchange failed", "member", m.String(), "error", err, "retry_in", wait)
		}
	}
	if err == nil {
		l.wakeUp() // the other side waits for a datagram
	}
}

// exchanged records the result of an exchange. It returns the number of failures before it and the time until the next.
func (l *Link) exchanged(m *member, err error) (failures int, wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.exchanging = false
	failures, wait = m.failures, l.o.ProbeInterval
	m.silentExchanges++
	if m.failures = 0; err != nil {
		m.failures = failures + 1
		wait = retryAfter(failures)
	}
	m.nextTry = l.now() + int64(wait)
	return failures, wait
}

// retryAfter returns the pause after one failure and the given number before it.
func retryAfter(failures int) time.Duration {
	pause := wait.Backoff{First: firstRetry, Max: maxRetry}.After(failures + 1)
	return pause + mathrand.N(pause/4)
}

// offer makes one exchange.
func (l *Link) offer(ctx context.Context, m *member) error {
	own, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	h := hello{What: helloOffer, From: l.o.Self, To: m.id, Epoch: l.epoch, Public: [32]byte(own.PublicKey().Bytes())}
	l.mu.Lock()
	h.Generation = m.generation + 1
	h.Index, err = l.reserve(m)
	l.mu.Unlock()
	if err != nil {
		return err
	}
	offer := h.encode()
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	answer, err := l.o.Exchange(ctx, m.id, bytes.Clone(offer))
	var reply hello
	var secret []byte
	if err == nil {
		reply, err = parseAnswer(answer, &h)
	}
	if err == nil {
		secret, err = agree(own, reply.Public)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err != nil:
	case l.closed:
		err = ErrClosed
	case m.removed:
		err = errRemoved
	}
	if err != nil {
		l.keys.release(h.Index)
		return err
	}
	return l.establish(m, &reply, &h, secret, offer, answer, l.o.Self)
}

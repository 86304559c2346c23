package fsm

// A caller of an API can repeat a request, also at another member, with the same idempotency key. Each time is an attempt. The first
// attempt that changes something uses the key up, and the first answer is stored with it.

// MaxAnswer is the largest size in bytes of the answers in a [Key] and an [Answer].
const MaxAnswer = 48 << 10

// LateAnswersLevel is the feature level from which on an answer may reach its caller before the log, where it arrives in a [Batch].
const LateAnswersLevel = 5

// KeyID is the hash of an idempotency key.
type KeyID = [16]byte

// Key is one attempt with an idempotency key.
type Key struct {
	ID          KeyID
	Fingerprint [16]byte // of the request; a key belongs to one request only
	Attempt     [8]byte  // random
	// Expected is what a later attempt needs for its answer if the answer of this one is lost. The state machine does not read it.
	Expected []byte
}

// KeyUse is what the state remembers of an idempotency key.
type KeyUse struct {
	Key           // the attempt that came first
	Answer []byte // the first answer; empty: the change was made, and no answer has arrived
}

// Answer stores the answer to a request with an idempotency key, unless it has one.
type Answer struct {
	Key Key // without Expected
	// Made is true if the answer knows that the change was made. Otherwise it counts only while the key is unused, and uses it up.
	Made bool
	Data []byte // the state machine does not read it
}

// KeyUse returns what the state remembers of an idempotency key.
func (s *State) KeyUse(id KeyID) (KeyUse, bool) { return s.requests.keys.get(id) }

// KeyUsedAt returns when an idempotency key was used up, in ms of steady time. It is 0 for an unused key.
func (s *State) KeyUsedAt(id KeyID) int64 {
	if item, ok := s.requests.keys.item(id); ok {
		return item.at
	}
	return 0
}

// keyTaken reports whether an attempt must not change anything. One attempt may make several changes until it has answered.
func (s *State) keyTaken(k *Key) bool {
	use, used := s.KeyUse(k.ID)
	return used && (use.Attempt != k.Attempt || len(use.Answer) > 0)
}

func (f *FSM) useKey(k *Key) {
	if _, used := f.st.KeyUse(k.ID); !used {
		f.st.requests.keys.add(k.ID, f.st.Steady(), KeyUse{Key: *k}, keyLimits)
	}
}

func (*Answer) Kind() Kind { return KindAnswer }

func (c *Answer) apply(f *FSM) error {
	use, used := f.st.KeyUse(c.Key.ID)
	switch {
	case !used:
		f.st.requests.keys.add(c.Key.ID, f.st.Steady(), KeyUse{Key: c.Key, Answer: c.Data}, keyLimits)
	case c.Made && len(use.Answer) == 0 && use.Fingerprint == c.Key.Fingerprint:
		use.Expected, use.Answer = nil, c.Data
		f.st.requests.keys.replace(c.Key.ID, use, keyLimits)
	}
	return nil
}

func (c *Answer) payload(w *wire) {
	c.Key.wire(w)
	w.flag(&c.Made)
	w.answer(&c.Data)
	w.need(len(c.Key.Expected) == 0 && len(c.Data) > 0, "empty answer, or one with an expected answer")
}

func (k *Key) wire(w *wire) {
	w.bytes(k.ID[:])
	w.bytes(k.Fingerprint[:])
	w.bytes(k.Attempt[:])
	w.answer(&k.Expected)
}

func (u KeyUse) coded(w *wire) KeyUse {
	u.Key.wire(w)
	w.answer(&u.Answer)
	return u
}

// answer is a length (2) and at most [MaxAnswer] bytes.
func (w *wire) answer(p *[]byte) {
	size := len(*p)
	num(w, 2, &size)
	w.need(size <= MaxAnswer, "answer too large")
	if !w.put && size > 0 && w.err == nil {
		*p = make([]byte, size)
	}
	w.bytes(*p)
}

package fsm

// Sighting is the former name of [Observation].
//
// Deprecated: Use [Observation].
type Sighting = Observation

// AppendEntry appends the entry of a command to b.
//
// Deprecated: Use [Encode].
func AppendEntry(b []byte, c Command) ([]byte, error) {
	entry, err := Encode(c)
	return append(b, entry...), err
}

// HashAt returns the state hash at an index, if [FSM.Hashes] has it.
//
// Deprecated: Use [FSM.Hashes].
func (f *FSM) HashAt(index uint64) (Hash, bool) {
	for _, h := range f.Hashes() {
		if h.Index == index {
			return h.Hash, true
		}
	}
	return Hash{}, false
}

// Hash returns the hash of the frozen state.
//
// Deprecated: Use [Frozen.State] and [State.Hash].
func (s *Frozen) Hash() Hash { return s.State().Hash() }

// Hash returns the hash of the state, once [Reader.Peers] has succeeded.
//
// Deprecated: Use [Reader.State] and [State.Hash].
func (r *Reader) Hash() Hash { return r.State().Hash() }

// Len returns the number of peers in the snapshot's header.
//
// Deprecated: Read the field Peers of [Reader.State] after [Reader.Peers].
func (r *Reader) Len() int { return r.peers }

// Value returns a setting as text, or its default if it is not set. It returns false for an unknown key.
//
// Deprecated: Use [Settings.Explicit] and [SettingKeys].
func (s *Settings) Value(key string) (string, bool) {
	for _, set := range s.Explicit() {
		if set.Key == key {
			return set.Value, true
		}
	}
	for _, k := range SettingKeys() {
		if k.Key == key {
			return k.Default, true
		}
	}
	return "", false
}

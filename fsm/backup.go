package fsm

// Backup records that an archive was written and verified, and which secrets it has. So every member knows the age of the newest
// backup, and whether any backup has the key that signs the planet.
type Backup struct {
	Index uint64 // log index of the archived state
	Taken int64  // ms since 1970, not 0
	Holds Holds
	// PlanetKey is the SHA-256 of the public half of the signing key in the archive. It is zero exactly if HoldsPlanetKey is not
	// set.
	PlanetKey [32]byte
	Where     string // where the archive is, for display: 1 to 64 bytes
}

// Holds is a set of secrets in an archive.
type Holds byte

// The kinds of secrets.
const (
	HoldsIdentity Holds = 1 << iota
	HoldsAuthority
	HoldsPlanetKey

	holdsKnown = HoldsIdentity | HoldsAuthority | HoldsPlanetKey
)

// Backups has the newest backups. Taken is 0 if there is none.
type Backups struct {
	Last Backup // the newest
	Key  Backup // the newest with a planet key
}

func (*Backup) Kind() Kind { return KindBackup }

func (c *Backup) apply(f *FSM) error {
	b, next := *c, &f.st.Backups
	b.Taken = min(b.Taken, f.st.Time) // so that a wrong clock cannot hide later backups
	if b.Taken >= next.Last.Taken {
		next.Last = b
	}
	if b.Holds&HoldsPlanetKey != 0 && b.Taken >= next.Key.Taken {
		next.Key = b
	}
	return nil
}

func (c *Backup) payload(w *wire) {
	c.wire(w, 1)
	w.need(c.Taken != 0, "backup without a time")
}

func (c *Backup) wire(w *wire, least int) {
	num(w, 8, &c.Index)
	w.time(&c.Taken)
	num(w, 1, &c.Holds)
	w.bytes(c.PlanetKey[:])
	w.text(&c.Where, least)
	w.need(c.Holds&^holdsKnown == 0 && (c.Holds&HoldsPlanetKey != 0) == (c.PlanetKey != [32]byte{}), "backup of unknown secrets")
}

// wire encodes or decodes both backups. All zero means none.
func (b *Backups) wire(w *wire) {
	b.Last.wire(w, 0)
	b.Key.wire(w, 0)
	l, k := &b.Last, &b.Key
	w.need(l.Taken >= k.Taken && (k.Taken != 0 && k.Holds&HoldsPlanetKey != 0 || *k == Backup{}) && (l.Taken != 0 || *l == Backup{}), "backups contradict each other")
}

package fsm

// MemberResume is a [MemberUp] of a process that has inherited the sessions of the one before. If the member is still up in Epoch, it keeps
// that epoch, so its peers stay attached. Otherwise it gets a new one. [Response.Epoch] is the result.
type MemberResume struct {
	MemberUp
	Epoch uint16 // not 0
}

func (*MemberResume) Kind() Kind { return KindMemberResume }

func (c *MemberResume) payload(w *wire) {
	w.member(&c.ID)
	w.epoch(&c.Epoch)
	w.text(&c.Name, 1)
	w.text(&c.Version, 0)
	w.endpoints(&c.Endpoints)
	w.hostPort(&c.Address)
	w.bytes(c.KeyHash[:])
	num(w, 2, &c.Feature)
	w.unit(&c.Position)
}

func (c *MemberResume) apply(f *FSM) error {
	before, known := f.st.Member(c.ID) // stays as it is: setMember makes a new slice
	if err := c.MemberUp.apply(f); err != nil {
		return err
	}
	if !known || before.Status != StatusUp || before.Epoch != c.Epoch {
		return nil
	}
	after, _ := f.st.Member(c.ID)
	m := *after
	m.Epoch, m.Health, m.LastReport = before.Epoch, before.Health, before.LastReport
	f.setMember(&m)
	f.resp.Epoch = m.Epoch
	return nil
}

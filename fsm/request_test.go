package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rootd/rootd/fsm"
	"github.com/rootd/rootd/fsm/network"
	"github.com/rootd/rootd/transport/vl1"
)

// withRequests returns a machine at feature level 4 that has a network.
func withRequests(t testing.TB) *machine {
	t.Helper()
	m := newMachine(t)
	m.must(&fsm.Set{Key: "feature_level", Value: "4"})
	m.must(createLAN())
	return m
}

func (m *machine) entries(p *fsm.Proposal) ([]*fsm.RequestPart, *fsm.Request) {
	m.t.Helper()
	parts, request, err := p.Entries()
	if err != nil {
		m.t.Fatal(err)
	}
	request.Seen = m.View().State().RequestsSeen()
	return parts, request
}

// send applies one copy of a request, and returns what its watch gets.
func (m *machine) send(request *fsm.Request) fsm.Response {
	m.t.Helper()
	watch := m.Watch(request.ID)
	defer watch.Stop()
	m.must(request)
	r, ok := watch.Result()
	if !ok {
		m.t.Fatal("the watch has no result after its request was applied")
	}
	return r
}

func (m *machine) submit(p *fsm.Proposal) fsm.Response {
	m.t.Helper()
	parts, request := m.entries(p)
	for _, part := range parts {
		m.must(part)
	}
	return m.send(request)
}

// restarted returns a machine that has started from a snapshot of m.
func (m *machine) restarted() *machine {
	m.t.Helper()
	next := &machine{FSM: newFSM(m.t), t: m.t, index: m.index, now: m.now}
	if err := restore(next.FSM, snapshotOf(m.t, m.FSM)); err != nil {
		m.t.Fatal(err)
	}
	return next
}

func (m *machine) authorized() int {
	n, _ := m.View().State().Networks.Network(lan)
	return n.Authorized
}

func deauthorize(a vl1.Address) fsm.Devices {
	c := authorize(a)
	c.DeviceChanges[0].To.Authorized = false
	return c
}

// manyDevices authorizes devices with long names, so that a thousand of them need more than one entry.
func manyDevices(thousands int) *fsm.Batch {
	batch := new(fsm.Batch)
	for i := range thousands {
		var c fsm.Devices
		for j := range 1000 {
			c.DeviceChanges = append(c.DeviceChanges, network.DeviceChange{
				Set: network.DeviceAuthorized | network.DeviceName,
				To:  network.Device{Network: lan, Address: vl1.Address(1000*i + j + 1), Authorized: true, Name: strings.Repeat("n", 120)},
			})
		}
		batch.Commands = append(batch.Commands, c)
	}
	return batch
}

func TestLateCopyChangesNothing(t *testing.T) {
	m := withRequests(t)
	record := fsm.NewAuditRecord(0, "ann", "ams", "authorize")
	_, first := m.entries(&fsm.Proposal{Command: authorize(1), Audit: &record})
	if r := m.send(first); r.Err != nil || r.Before.Networks.Authorizes(1) || !r.After.Networks.Authorizes(1) {
		t.Fatalf("first copy: %v, want the device authorized after it and not before", r.Err)
	}
	m.submit(&fsm.Proposal{Command: deauthorize(1)})
	m = m.restarted()
	m.now += 10 * 60_000
	if r := m.send(first); r.Err != nil || m.authorized() != 0 {
		t.Errorf("second copy: %v, %d devices authorized; want the first result and none", r.Err, m.authorized())
	}
	if records := m.View().State().Audit.Records; len(records) != 1 {
		t.Errorf("records of the change: %v, want one", records)
	}
}

func TestRefusedRequestStaysRefused(t *testing.T) {
	m := withRequests(t)
	record := fsm.NewAuditRecord(0, "ann", "ams", "create")
	_, create := m.entries(&fsm.Proposal{Command: createLAN(), Audit: &record})
	if r := m.send(create); !errors.Is(r.Err, network.ErrExists) {
		t.Fatalf("first copy: %v, want %v", r.Err, network.ErrExists)
	}
	m.must(&fsm.Network{Op: network.NetworkDelete, To: network.Network{ID: lan}})
	r, state := m.send(create), m.View().State()
	if networks, _ := state.Networks.Len(); !errors.Is(r.Err, fsm.ErrRefusedEarlier) || networks != 0 || len(state.Audit.Records) != 0 {
		t.Errorf("second copy: %v, %d networks, records %v; want a refusal and nothing", r.Err, networks, state.Audit.Records)
	}
}

func TestCopyOfMemberUpGetsTheFirstEpoch(t *testing.T) {
	m := withRequests(t)
	_, up := m.entries(&fsm.Proposal{Command: &fsm.MemberUp{ID: 1, Name: "ams"}})
	if first, second := m.send(up), m.send(up); first.Epoch != 2 || second.Epoch != 2 {
		t.Errorf("epochs %d and %d, want 2 twice", first.Epoch, second.Epoch)
	}
}

// TestMemoryIsBounded: old requests and keys are forgotten, and a copy of a forgotten request is not applied again.
func TestMemoryIsBounded(t *testing.T) {
	for name, fill := range map[string]func(*machine){
		"by age": func(m *machine) { m.now += 25 * time.Hour.Milliseconds() },
		"by count": func(m *machine) {
			for i := range 20_000 {
				m.submit(&fsm.Proposal{Command: &fsm.Answer{Key: fsm.Key{ID: fsm.KeyID{1, byte(i), byte(i >> 8)}}, Data: []byte{1}}})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := withRequests(t)
			_, first := m.entries(&fsm.Proposal{Command: authorize(1), Key: &fsm.Key{}})
			m.send(first)
			m.must(deauthorize(1))
			fill(m)
			if r := m.send(first); !errors.Is(r.Err, fsm.ErrForgotten) || m.authorized() != 0 {
				t.Errorf("copy: %v, %d devices authorized; want %v and none", r.Err, m.authorized(), fsm.ErrForgotten)
			}
			if _, used := m.View().State().KeyUse(fsm.KeyID{}); used {
				t.Error("the first key is still remembered")
			}
			if r := m.submit(&fsm.Proposal{Command: authorize(2)}); r.Err != nil {
				t.Errorf("a new request: %v", r.Err)
			}
		})
	}
	t.Run("by size", func(t *testing.T) {
		m := withRequests(t)
		for i := range 400 {
			m.must(&fsm.Answer{Key: fsm.Key{ID: fsm.KeyID{byte(i), byte(i >> 8)}}, Data: make([]byte, fsm.MaxAnswer)})
		}
		if size := len(snapshotOf(t, m.FSM)); size < 15<<20 || size > 17<<20 {
			t.Errorf("snapshot of %d bytes after 19 MiB of answers, want about 16 MiB", size)
		}
	})
}

func TestLargeChangeIsWhole(t *testing.T) {
	m := withRequests(t)
	parts, request := m.entries(&fsm.Proposal{Command: manyDevices(3)})
	if len(parts) < 3 {
		t.Fatalf("%d parts, want at least 3", len(parts))
	}
	for _, i := range []int{2, 0, 2} {
		m.must(parts[i])
	}
	m = m.restarted()
	for _, part := range parts[1:] {
		m.must(part)
	}
	if m.authorized() != 0 {
		t.Fatalf("%d devices are authorized before the last entry", m.authorized())
	}
	if r := m.send(request); r.Err != nil || m.authorized() != 3000 {
		t.Fatalf("after the last entry: %v, %d devices; want 3000", r.Err, m.authorized())
	}
	before := m.Hash()
	if m.must(parts[0]); m.Hash() != before {
		t.Error("a late part was stored")
	}
}

func TestPartsOfAKilledSenderExpire(t *testing.T) {
	m := withRequests(t)
	parts, request := m.entries(&fsm.Proposal{Command: manyDevices(2)})
	for _, part := range parts {
		m.must(part)
	}
	m.now += 7 * 60_000
	if r := m.send(request); !errors.Is(r.Err, fsm.ErrIncomplete) || m.authorized() != 0 {
		t.Errorf("request after 7 minutes: %v, %d devices; want %v and none", r.Err, m.authorized(), fsm.ErrIncomplete)
	}
	if size := len(snapshotOf(t, m.FSM)); size > 10_000 {
		t.Errorf("the snapshot has %d bytes, so the parts are still there", size)
	}
}

// TestBatchIsUndone: a mistake in the last command undoes all before it, and Try predicts that.
func TestBatchIsUndone(t *testing.T) {
	m := withRequests(t)
	batch := manyDevices(2)
	batch.Commands = append(batch.Commands, &fsm.SetAccess{SetMode: true, Mode: fsm.AccessList})
	before := m.View().State()
	if after, err := before.Try(batch, time.UnixMilli(m.now)); err != nil || !after.Networks.Authorizes(2000) || m.authorized() != 0 {
		t.Fatalf("Try: %v; want the devices in its result only", err)
	}
	batch.Commands = append(batch.Commands, createLAN())
	_, tried := before.Try(batch, time.UnixMilli(m.now))
	r := m.submit(&fsm.Proposal{Command: batch})
	if !errors.Is(r.Err, network.ErrExists) || fmt.Sprint(tried) != r.Err.Error() {
		t.Errorf("refusal %v, Try says %v; want %v from both", r.Err, tried, network.ErrExists)
	}
	if m.View().State().Contents() != before.Contents() {
		t.Error("the refused batch has changed the state")
	}
}

func TestProposalsThatCannotBeEncoded(t *testing.T) {
	huge := authorize(1)
	huge.DeviceChanges[0].Set, huge.DeviceChanges[0].To.Name = network.DeviceName, strings.Repeat("n", fsm.MaxRequest)
	for name, c := range map[string]struct {
		command fsm.Command
		want    error
	}{
		"too large":        {huge, fsm.ErrTooLarge},
		"empty batch":      {&fsm.Batch{}, fsm.ErrMalformed},
		"peers in a batch": {&fsm.Batch{Commands: []fsm.Command{newPeers(0, 1)}}, fsm.ErrMalformed},
		"batch in a batch": {&fsm.Batch{Commands: []fsm.Command{manyDevices(1)}}, fsm.ErrMalformed},
	} {
		if _, _, err := (&fsm.Proposal{Command: c.command}).Entries(); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func TestUnknownKindInARequestHalts(t *testing.T) {
	m := withRequests(t)
	if r := m.do(&fsm.Request{Tail: []byte{0, 0, 0, 200, 0, 0, 0, 0}}); !errors.Is(r.Err, fsm.ErrHalted) {
		t.Errorf("a request with kind 200: %v, want %v", r.Err, fsm.ErrHalted)
	}
}

func TestKeyBelongsToTheFirstAttempt(t *testing.T) {
	m := withRequests(t)
	first, second := fsm.Key{ID: fsm.KeyID{1}, Attempt: [8]byte{1}}, fsm.Key{ID: fsm.KeyID{1}, Attempt: [8]byte{2}}
	for i, step := range []struct {
		key     fsm.Key
		command fsm.Command
		want    error
	}{
		{second, createLAN(), network.ErrExists}, // a refusal does not use the key up
		{first, authorize(1), nil},
		{first, authorize(2), nil},
		{second, authorize(3), fsm.ErrRepeated},
	} {
		if r := m.submit(&fsm.Proposal{Command: step.command, Key: &step.key}); !errors.Is(r.Err, step.want) {
			t.Errorf("step %d: %v, want %v", i, r.Err, step.want)
		}
	}
	m.must(&fsm.Answer{Key: second, Data: []byte("refused, without knowing of the change")})
	m.must(&fsm.Answer{Key: second, Made: true, Data: []byte("first")})
	m.must(&fsm.Answer{Key: first, Made: true, Data: []byte("later")})
	if use, _ := m.restarted().View().State().KeyUse(first.ID); string(use.Answer) != "first" || m.authorized() != 2 {
		t.Errorf("answer %q, %d devices; want the first true answer and 2", use.Answer, m.authorized())
	}
}

// TestOnlyOneOfTwoDrainsPasses: each was checked while the other member still served.
func TestOnlyOneOfTwoDrainsPasses(t *testing.T) {
	m := withRequests(t)
	m.must(&fsm.MemberUp{ID: 2, Name: "nyc"})
	checked := m.View().State().Roles()
	first := m.submit(&fsm.Proposal{Command: &fsm.MemberSet{ID: 1, SetDrain: true, Drain: fsm.DrainOperator}, Roles: &checked})
	second := m.submit(&fsm.Proposal{Command: &fsm.MemberSet{ID: 2, SetDrain: true, Drain: fsm.DrainOperator}, Roles: &checked})
	if first.Err != nil || !errors.Is(second.Err, fsm.ErrRolesChanged) {
		t.Errorf("results %v and %v, want nil and %v", first.Err, second.Err, fsm.ErrRolesChanged)
	}
}

func TestFieldsHaveLevels(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.Set{Key: "feature_level", Value: "3"})
	named, revoked := createLAN(), deauthorize(1)
	named.Set |= network.NetworkUniqueName
	revoked.DeviceChanges[0].Set |= network.DeviceRevoke
	for _, c := range []struct {
		command fsm.Command
		want    error
	}{{createLAN(), nil}, {deauthorize(1), nil}, {named, fsm.ErrFeature}, {revoked, fsm.ErrFeature}} {
		if err := m.View().State().CheckLevel(entry(t, c.command, began)); !errors.Is(err, c.want) {
			t.Errorf("CheckLevel(%+v) = %v, want %v", c.command, err, c.want)
		}
	}
}

// TestCopiesAndRestartsChangeNothing: a log with copies of requests gives the contents of one without them, and a member that restarts
// from snapshots has the same bytes as one that does not.
func TestCopiesAndRestartsChangeNothing(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		plain, steady, restarting := withRequests(t), withRequests(t), withRequests(t)
		var sent []*fsm.Request
		for range rapid.IntRange(1, 30).Draw(rt, "steps") {
			command := rapid.OneOf(commands(), rapid.Map(addresses(), func(a vl1.Address) fsm.Command { return authorize(a) }),
				rapid.Map(addresses(), func(a vl1.Address) fsm.Command { return deauthorize(a) })).Draw(rt, "command")
			key := &fsm.Key{ID: fsm.KeyID{byte(len(sent))}, Expected: []byte{1}}
			_, request := steady.entries(&fsm.Proposal{Command: command, Key: key})
			sent = append(sent, request)
			copied := rapid.SampledFrom(sent).Draw(rt, "copy")
			want := plain.do(command)
			plain.index++
			if got := steady.send(request); (got.Err == nil) != (want.Err == nil) || got.Epoch != want.Epoch {
				rt.Fatalf("%T in a request: %+v, alone: %+v", command, got, want)
			}
			steady.must(copied)
			restarting.must(request)
			if rapid.Bool().Draw(rt, "restart") {
				restarting = restarting.restarted()
			}
			restarting.must(copied)
		}
		if plain.View().State().Contents() != steady.View().State().Contents() {
			rt.Fatal("copies of requests have changed the contents")
		}
		if !bytes.Equal(snapshotOf(t, steady.FSM), snapshotOf(t, restarting.FSM)) {
			rt.Fatal("restarts have changed the snapshot")
		}
	})
}

// FuzzRequest: whatever a request carries, the state machine refuses it, halts, or reaches a state that a snapshot can hold.
func FuzzRequest(f *testing.F) {
	record := fsm.NewAuditRecord(0, "ann", "ams", "authorize")
	for _, c := range []fsm.Command{authorize(1), &fsm.Batch{Commands: []fsm.Command{authorize(1), deauthorize(1)}}, token(2, began)} {
		_, request, err := (&fsm.Proposal{Command: c, Audit: &record, Key: &fsm.Key{Expected: []byte{1}}}).Entries()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(request.Tail)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		request := &fsm.Request{Tail: body}
		if _, err := fsm.Encode(request); err != nil {
			return
		}
		m := withRequests(t)
		if m.do(request).Err == nil && !m.Restoring() && m.restarted().Hash() != m.Hash() {
			t.Error("the snapshot has another state")
		}
	})
}

package packetpath_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/rootd/rootd/packetpath"
	"github.com/rootd/rootd/transport/vl1"
)

// succeed replaces the root with one that reads from its sockets once it has imported some exports.
func (l *lab) succeed(exports ...[]byte) (err error) {
	l.Helper()
	n, start := l.nodes[0], make(chan struct{})
	defer close(start)
	n.Stop()
	n.Start(func(o *packetpath.Options) { o.Start = start }, l.connect)
	l.root = n.Root
	for _, export := range exports {
		_, failed := l.root.Import(bytes.NewReader(export))
		err = errors.Join(err, failed)
	}
	return err
}

func TestSuccessorInheritsSessions(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		a, b := l.client(1, "192.0.2.7:40000").attach(), l.client(2, "[fd00::8]:40000").attach()
		time.Sleep(5 * time.Second)
		var all, changes bytes.Buffer
		l.root.TrackChanges()
		err := l.root.Export(&all)
		late := l.client(3, "192.0.2.9:40000").attach()
		err = errors.Join(err, l.root.ExportChanges(&changes))
		if changes.Len() >= all.Len() {
			t.Errorf("the changes have %d bytes, all sessions %d", changes.Len(), all.Len())
		}
		if err := errors.Join(err, l.succeed(all.Bytes(), changes.Bytes())); err != nil {
			t.Fatal(err)
		}
		for _, c := range []*client{a, b, late} {
			c.ok(vl1.VerbEcho, c.send(c.Packet(vl1.VerbEcho))) // without a session, the root would ask for a HELLO
		}
		a.raw(frame(a, b, 0))
		if got, _ := b.datagram(); len(got) != 128 {
			t.Errorf("relayed %x", got)
		}
	})
}

// No handoff manager of the successor follows an earlier handoff. So nothing would end the silence if the target failed.
func TestSuccessorServesAClientThatWasJustHandedOff(t *testing.T) {
	inSteeredLab(t, func(l *steeredLab) {
		c := started(l.clientAt(0, 1, "192.0.2.7:40000"))
		l.wanted.Store(2)
		c.awaitRedirect()
		c.at = l.nodes[1]
		started(c.client)
		if member := c.memberInLog(); member != 2 {
			t.Fatalf("the log has the client at member %d, want 2", member)
		}
		var export bytes.Buffer
		if err := l.root.Export(&export); err != nil {
			t.Fatal(err)
		}
		if err := l.succeed(export.Bytes()); err != nil {
			t.Fatal(err)
		}

		l.nodes[1].Stop()
		l.lose(2)
		c.at = l.nodes[0]
		started(c.client)
		if member := c.memberInLog(); member != 1 {
			t.Errorf("the log has the client at member %d, want 1", member)
		}
	})
}

func FuzzImport(f *testing.F) {
	f.Add(uint16(0), []byte{9, 0, 1, 7})
	for at := range uint16(60) {
		if at%4 == 0 || !testing.Short() {
			f.Add(5*at, []byte{0xff, byte(at)})
		}
	}
	f.Fuzz(func(t *testing.T, at uint16, damage []byte) {
		inLab(t, nil, func(l *lab) {
			a := l.client(1, "192.0.2.7:40000").attach()
			var export bytes.Buffer
			if err := l.root.Export(&export); err != nil {
				t.Fatal(err)
			}
			copy(export.Bytes()[int(at)%export.Len():], damage)
			_ = l.succeed(export.Bytes())
			a.raw(frame(a, a, 0))
			time.Sleep(time.Minute)
			if !l.client(2, "192.0.2.8:40000").attach().confirmed() {
				t.Error("the root does not serve")
			}
		})
	})
}

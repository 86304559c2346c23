package link_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rootd/rootd/transport/link"
)

func TestSuccessorInheritsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, a, b := pair(t, link.Options{})
		defer m.stop()
		m.setExchange(func(uint16, uint16) (time.Duration, error) { return 0, errUnreachable }) // only the inherited keys can work
		for range 3 {
			if err := m.flow(a, b); err != nil {
				t.Fatal(err)
			}
			var keys bytes.Buffer
			if err := b.ExportKeys(&keys); err != nil {
				t.Fatal(err)
			}
			_ = b.sender.Send(a.id, 1, []byte("late"))
			b.sender.Flush()
			time.Sleep(100 * time.Millisecond)
			if got := a.take(); len(got) > 0 {
				t.Fatalf("the old process still uses counters: %v", got)
			}
			b.stop()
			m.beforeRun = func(l *link.Link) error {
				l.ExpectKeys()
				return l.ImportKeys(&keys)
			}
			b = m.start(2, v4(2))
		}
		if err := m.flow(a, b); err != nil {
			t.Fatal(err)
		}
		m.setExchange(nil)
		time.Sleep(3 * time.Hour) // new keys replace them
		if err := m.flow(a, b); err != nil {
			t.Error(err)
		}
	})
}

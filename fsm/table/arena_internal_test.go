package table

import (
	"errors"
	"testing"
)

// TestArenaTakesAhead checks that a large pool never waits for the system, because another goroutine maps the next chunk.
// It fails if the next chunk is mapped while another goroutine touches memory.
func TestArenaTakesAhead(t *testing.T) {
	errNone := errors.New("no memory")
	answers, touched := make(chan error, 3), make(chan int, 3)
	a := &arena{
		take: func(size int, _ bool) ([]block, error) {
			if err := <-answers; err != nil {
				return nil, err
			}
			return make([]block, size/blockBytes), nil
		},
		touch: func(b []block) { touched <- len(b) },
	}
	a.slots.total = 2 * largeFrom
	chunk := a.slots.step() / blockBytes
	all := func() { // takes a whole chunk
		t.Helper()
		for range chunk {
			if _, _, err := a.slots.get(a); err != nil {
				t.Fatal(err)
			}
		}
	}
	answers <- nil
	all() // meanwhile the system does not deliver the second chunk
	if len(touched) != 0 {
		t.Fatal("touched before it was taken")
	}
	answers <- nil
	if n := <-touched; n != chunk {
		t.Errorf("%d blocks touched, want %d", n, chunk)
	}
	all()

	answers <- errNone // the third chunk, which is not needed yet
	if n := <-touched; n != 0 {
		t.Errorf("%d blocks touched of a chunk that was not given", n)
	}
	answers <- errNone
	if _, _, err := a.slots.get(a); !errors.Is(err, errNone) {
		t.Errorf("error %v, want %v", err, errNone)
	}
	answers <- nil // the system has memory again
	if _, _, err := a.slots.get(a); err != nil {
		t.Error(err)
	}
	answers <- errNone // the chunk after that
	<-touched
}

// TestSmallPoolsTakeWhatTheyNeed checks that only large pools use huge pages and touch memory in advance.
func TestSmallPoolsTakeWhatTheyNeed(t *testing.T) {
	var small, large, touched int
	done := make(chan struct{}, 1)
	a := &arena{
		take: func(size int, huge bool) ([]block, error) {
			if huge {
				large += size
			} else {
				small += size
			}
			return make([]block, size/blockBytes), nil
		},
		touch: func(b []block) {
			touched += len(b) * blockBytes
			done <- struct{}{}
		},
	}
	for n := 0; n < largeFrom; n += int(a.entries.size()) {
		if _, _, err := a.entries.get(a); err != nil {
			t.Fatal(err)
		}
		if n+minChunk < largeFrom && touched != 0 {
			t.Fatalf("%d bytes touched for a pool of %d", touched, n)
		}
		if a.entries.large() {
			<-done // the first chunk that is mapped in advance
			break
		}
	}
	if small != largeFrom || large != minChunk || touched != minChunk {
		t.Errorf("took %d bytes, of huge pages %d, and touched %d", small, large, touched)
	}
}

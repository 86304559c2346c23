package rootctl

import (
	"io"
	"sync"
	"unicode/utf8"

	"github.com/rootd/rootd/transport/input"
)

// escapingWriter shows control characters as text, except for tabs and line breaks. All output of a command passes through one, so a
// name or a policy cannot erase or reorder what the operator reads, whichever release has stored it. It also escapes what goes into a
// pipe, because pagers and the logs of CI pass escape sequences on. Any goroutine may write.
type escapingWriter struct {
	to io.Writer

	mu      sync.Mutex
	pending []byte // the beginning of a character, or a carriage return that a line feed may follow
}

func (w *escapingWriter) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := string(w.pending) + string(b)
	complete := len(text) - incompleteEnd(text)
	w.pending = append(w.pending[:0], text[complete:]...)
	if _, err := io.WriteString(w.to, input.Escape(text[:complete], true)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// incompleteEnd returns the number of bytes at the end of a text whose meaning depends on the bytes that follow.
func incompleteEnd(text string) int {
	for n := 1; n < utf8.UTFMax && n <= len(text); n++ {
		end := text[len(text)-n:]
		if end == "\r" || utf8.RuneStart(end[0]) && !utf8.FullRuneInString(end) {
			return n
		}
	}
	return 0
}

// escapeOutput puts an [escapingWriter] before standard output and standard error, until restore is called.
func (e *env) escapeOutput() (restore func()) {
	stdout, stderr := &escapingWriter{to: e.stdout}, &escapingWriter{to: e.stderr}
	e.stdout, e.stderr = stdout, stderr
	return func() {
		stdout.flush()
		stderr.flush()
		e.stdout, e.stderr = stdout.to, stderr.to
	}
}

func (w *escapingWriter) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.pending) > 0 {
		_, _ = io.WriteString(w.to, input.Escape(string(w.pending), true)) // see printf
		w.pending = nil
	}
}

// unescaped returns the writer behind an [escapingWriter]. It is for binary files, for child processes that need the terminal, and for
// rootctl's own escape sequences, never for a text of a user.
func unescaped(w io.Writer) io.Writer {
	if escaping, ok := w.(*escapingWriter); ok {
		return escaping.to
	}
	return w
}

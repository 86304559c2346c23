package rootctl

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/rootd/rootd/transport/input"
)

// terminal reports whether standard input and standard error are terminals.
func (e *env) terminal() bool {
	return e.isInteractive || (isTerminal(e.stdin) && isTerminal(e.stderr))
}

func isTerminal(v any) bool {
	if w, isWriter := v.(io.Writer); isWriter {
		v = unescaped(w)
	}
	f, ok := v.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

var errDeclined = &userError{what: "nothing was changed", hint: "use --yes to skip the prompt"}

func (e *env) confirm(question string) error {
	fmt.Fprintf(e.stderr, "%s [y/N] ", question)
	answer, err := bufio.NewReader(e.stdin).ReadString('\n')
	if answer = strings.ToLower(strings.TrimSpace(answer)); err == nil && (answer == "y" || answer == "yes") {
		return nil
	}
	return errDeclined
}

// confirmTyped asks the operator to type a word.
func (e *env) confirmTyped(warning, word string) error {
	if !e.terminal() {
		return &userError{what: "cannot prompt: stdin is not a terminal", hint: "use --yes to skip the prompt"}
	}
	fmt.Fprintf(e.stderr, "\n%s Type %s to continue: ", warning, word)
	answer, err := bufio.NewReader(e.stdin).ReadString('\n')
	if err == nil && strings.TrimSpace(answer) == word {
		return nil
	}
	return errDeclined
}

// statusLine shows the current activity on one line: replaced in place on a terminal, otherwise printed once per change. Any
// goroutine may set it.
type statusLine struct {
	mu    sync.Mutex // guards the following fields
	w     io.Writer
	live  bool
	last  string
	shown bool
}

const clearLine = "\r\x1b[K"

func (e *env) newStatusLine() *statusLine {
	return &statusLine{w: e.stderr, live: isTerminal(e.stderr)}
}

func (l *statusLine) set(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if text == l.last {
		return
	}
	l.last = text
	if l.live {
		fmt.Fprint(unescaped(l.w), clearLine+input.Escape(text, true))
		l.shown = true
		return
	}
	fmt.Fprintln(l.w, text)
}

// count shows a text that changes often, on a terminal only.
func (l *statusLine) count(format string, a ...any) {
	if l.live {
		l.set(fmt.Sprintf(format, a...))
	}
}

// done clears the line. It can be called twice, and set can be called afterwards.
func (l *statusLine) done() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shown {
		fmt.Fprint(unescaped(l.w), clearLine)
		l.shown = false
	}
}

const progressEvery = 200 * time.Millisecond

// progress is an [io.Writer] that shows the progress of a transfer on a terminal. It belongs to one goroutine.
type progress struct {
	line  *statusLine
	what  string
	total int64 // approximate; 0: unknown
	n     int64
	began time.Time
	shown time.Time
}

func (e *env) newProgress(what string, total int64) *progress {
	return &progress{line: e.newStatusLine(), what: what, total: total, began: time.Now()}
}

func (p *progress) Write(b []byte) (int, error) {
	p.n += int64(len(b))
	if now := time.Now(); p.line.live && now.Sub(p.shown) >= progressEvery {
		p.shown = now
		p.line.set(p.text(now))
	}
	return len(b), nil
}

func (p *progress) text(now time.Time) string {
	text := fmt.Sprintf("%s  %s", p.what, bytesText(p.n))
	if p.total > 0 {
		text = fmt.Sprintf("%s  %3d %%  %s", p.what, min(100, 100*p.n/p.total), bytesText(p.n))
	}
	if d := now.Sub(p.began); d >= time.Second {
		perSecond := float64(p.n) / d.Seconds()
		text += fmt.Sprintf("  %s/s", bytesText(int64(perSecond)))
		if left := p.total - p.n; left > 0 && perSecond > 0 {
			text += "  " + span(time.Duration(float64(left)/perSecond*float64(time.Second))) + " left"
		}
	}
	return text
}

func (p *progress) done() { p.line.done() }

func throughput(bytes int64, d time.Duration) string {
	return bytesText(int64(float64(bytes)/max(d, time.Millisecond).Seconds())) + "/s"
}

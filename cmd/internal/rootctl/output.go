package rootctl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"net/netip"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/input"
)

func (e *env) printJSON(v any) error {
	enc := json.NewEncoder(e.stdout)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// print writes v as JSON with -o json, and calls text otherwise. If err is not nil, it only returns err.
func (e *env) print(v any, err error, text func()) error {
	if err != nil {
		return err
	}
	if e.output == "json" {
		return e.printJSON(e.withStale(v))
	}
	text()
	return nil
}

// printf writes to standard output. Write errors are ignored, because readers such as head close the pipe.
func (e *env) printf(format string, a ...any) { fmt.Fprintf(e.stdout, format, a...) }

// note writes a line to standard error, so that standard output stays clean for pipes.
func (e *env) note(format string, a ...any) { fmt.Fprintf(e.stderr, format+"\n", a...) }

// table writes aligned columns. The first row is the header. Rows are aligned in blocks, so that long lists are printed as they
// arrive.
type table struct {
	w     *tabwriter.Writer
	block bytes.Buffer // w writes each cell and each gap singly, which would be a system call
	out   io.Writer
	rows  int
}

// blockRows is the number of rows in a block.
const blockRows = 2000

func newTable(w io.Writer, header ...string) *table {
	t := &table{out: w}
	t.w = tabwriter.NewWriter(&t.block, 0, 0, 2, ' ', 0)
	t.row(header...)
	return t
}

func (t *table) row(cells ...string) {
	escaped := make([]string, len(cells))
	for i, cell := range cells {
		escaped[i] = input.Escape(cell, false) // a line break would forge a row, and a later escape would shift the columns
	}
	fmt.Fprintln(t.w, strings.Join(escaped, "\t"))
	if t.rows++; t.rows%blockRows == 0 {
		t.flush()
	}
}

func (t *table) flush() {
	_ = t.w.Flush()               // a buffer does not fail
	_, _ = t.block.WriteTo(t.out) // see printf
	t.block.Reset()
}

// rows prints a table of a list. The loop gets each element, and the function that prints its row.
func rows[T any](e *env, list []T, header ...string) iter.Seq2[*T, func(cells ...string)] {
	return func(yield func(*T, func(...string)) bool) {
		t := newTable(e.stdout, header...)
		defer t.flush()
		for i := range list {
			if !yield(&list[i], t.row) {
				return
			}
		}
	}
}

// fields writes "label  value" lines, skipping empty values.
func (e *env) fields(pairs ...string) {
	w := tabwriter.NewWriter(e.stdout, 0, 0, 2, ' ', 0)
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			fmt.Fprintf(w, "%s\t%s\n", pairs[i], pairs[i+1])
		}
	}
	_ = w.Flush() // see printf
}

// Short names for the formats that most commands use.
func stamp(t time.Time) string              { return human.Stamp(t) }
func span(d time.Duration) string           { return human.Span(d) }
func count[N human.Integer](n N) string     { return human.Count(n) }
func bytesText[N human.Integer](n N) string { return human.Bytes(n) }
func plural(n int, one, many string) string { return human.Plural(n, one, many) }

func ago(now, t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return span(now.Sub(t)) + " ago"
}

func rate(v float64) string {
	if v != 0 && v < 10 {
		return fmt.Sprintf("%.1f/s", v)
	}
	return count(int64(v+0.5)) + "/s"
}

func orDash(s string) string { return cmp.Or(s, "-") }

func seconds(n int64) time.Duration { return time.Duration(n) * time.Second }

func bitRate(bytesPerSecond float64) string {
	b := bytesPerSecond * 8
	switch {
	case b >= 1e9:
		return fmt.Sprintf("%.1f Gbit/s", b/1e9)
	case b >= 1e6:
		return fmt.Sprintf("%.1f Mbit/s", b/1e6)
	default:
		return fmt.Sprintf("%.0f kbit/s", b/1e3)
	}
}

// joined formats a list with a separator.
func joined[T fmt.Stringer](all []T, between string) string {
	texts := make([]string, len(all))
	for i, v := range all {
		texts[i] = v.String()
	}
	return strings.Join(texts, between)
}

func joinAddrs(aps []netip.AddrPort) string { return joined(aps, " ") }

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func ms(v float64) string { return fmt.Sprintf("%.1f ms", v) }

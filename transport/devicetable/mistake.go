package devicetable

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Mistake is the cause for which a row is refused.
type Mistake struct {
	Row int
	Why string
}

// Mistakes are the bad rows of a table.
type Mistakes []Mistake

// Add adds a bad row. The error may join several.
func (m *Mistakes) Add(row int, why error) {
	*m = append(*m, Mistake{row, strings.ReplaceAll(why.Error(), "\n", "; ")})
}

// mostCauses is the number of rows that are listed with their cause.
const mostCauses = 1000

// Text returns a line for each row, in their order. The last line of a very long list has only the numbers of the further rows.
func (m Mistakes) Text() string {
	sorted := slices.SortedStableFunc(slices.Values(m), func(a, b Mistake) int { return cmp.Compare(a.Row, b.Row) })
	var lines []string
	for _, one := range sorted[:min(len(sorted), mostCauses)] {
		lines = append(lines, fmt.Sprintf("row %d: %s", one.Row, one.Why))
	}
	if len(sorted) > mostCauses {
		lines = append(lines, "further bad rows: "+Mistakes(sorted[mostCauses:]).ranges())
	}
	return strings.Join(lines, "\n")
}

// ranges returns the numbers of sorted rows: "3, 7-12".
func (m Mistakes) ranges() string {
	var parts []string
	for len(m) > 0 {
		n := 1
		for n < len(m) && m[n].Row <= m[n-1].Row+1 {
			n++
		}
		part := fmt.Sprint(m[0].Row)
		if last := m[n-1].Row; last != m[0].Row {
			part += fmt.Sprint("-", last)
		}
		parts, m = append(parts, part), m[n:]
	}
	return strings.Join(parts, ", ")
}

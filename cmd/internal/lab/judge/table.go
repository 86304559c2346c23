package judge

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// Row sums up the steps with one name. Each step counts with its worst figure of one kind.
type Row struct {
	Name   string  `json:"name"`
	Kind   string  `json:"kind"`
	Count  int     `json:"count"`
	Over   int     `json:"over_limit"` // also where a known limit or a stall is the cause
	Silent int     `json:"silent"`     // outages over the limit that no status reported
	Median float64 `json:"median_seconds"`
	Worst  Figure  `json:"worst"`
	Where  string  `json:"worst_in"`

	Limits []string `json:"limits,omitempty"` // the known ones that these steps have met
}

// Rows returns the table of steps, sorted by name.
func Rows(steps []Step) (rows []Row) {
	byName := map[string][]Step{}
	for _, s := range steps {
		byName[s.Name] = append(byName[s.Name], s)
	}
	for _, same := range byName {
		for _, kind := range Kinds() {
			r := row(same, kind)
			if r.Count > 0 {
				rows = append(rows, r)
			}
		}
	}
	slices.SortStableFunc(rows, func(a, b Row) int { return cmp.Compare(a.Name, b.Name) })
	return rows
}

func row(steps []Step, kind string) Row {
	r := Row{Name: steps[0].Name, Kind: kind}
	var seconds []float64
	for _, s := range steps {
		f, found := s.Worst(kind)
		if !found {
			continue
		}
		if len(seconds) == 0 || f.Seconds > r.Worst.Seconds {
			r.Worst = f
			r.Where = fmt.Sprintf("seed %d #%d", s.Seed, s.Number)
		}
		seconds = append(seconds, f.Seconds)
		if f.Limit != "" && f.Seconds > OutageLimit && !slices.Contains(r.Limits, f.Limit) {
			r.Limits = append(r.Limits, f.Limit)
		}
		if f.Seconds > f.limit() {
			r.Over++
			if kind != Leak && len(s.Status) == 0 {
				r.Silent++
			}
		}
	}
	r.Count = len(seconds)
	if r.Count > 0 {
		slices.Sort(seconds)
		r.Median = (seconds[(r.Count-1)/2] + seconds[r.Count/2]) / 2
	}
	return r
}

// WriteTable prints the rows, and below them the known limits that the faults have met.
func WriteTable(w io.Writer, rows []Row) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "FAULT\tJUDGED BY\tCOUNT\tMEDIAN S\tWORST S\tOVER LIMIT\tSILENT\tWORST FOR")
	var notes []string
	for _, r := range rows {
		who := r.Worst.Who + ", " + r.Where
		if r.Worst.Seconds < 0.5 {
			who = "-"
		}
		fmt.Fprintf(table, "%s\t%s\t%d\t%.1f\t%s\t%d\t%d\t%s\n", r.Name, r.Kind, r.Count, r.Median, r.Worst.Time(), r.Over, r.Silent, who)
		if len(r.Limits) > 0 {
			notes = append(notes, r.Name+" has met the known limit "+strings.Join(r.Limits, ", "))
		}
	}
	table.Flush()
	for _, note := range slices.Compact(notes) {
		fmt.Fprintln(w, note)
	}
}

package console

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/rootd/rootd/transport/admin"
	"github.com/rootd/rootd/transport/input"
)

// editorLine is a line of the editor. If it has an error, Wrong is the word at which that begins.
type editorLine struct {
	HasError             bool
	Before, Wrong, After string
}

// An error comes from the parser here or, as a text, from the check in the cluster.
var placeInError = regexp.MustCompile(`\bline (\d+), column (\d+):`)

// editorLines splits a text, and marks the place that an error names. The error may be nil.
func editorLines(text string, failure *admin.Error) (all []editorLine) {
	for line := range strings.SplitSeq(text, "\n") {
		all = append(all, editorLine{Before: line})
	}
	if failure == nil {
		return all
	}
	place := placeInError.FindStringSubmatch(failure.Why)
	if place == nil {
		return all
	}
	number, _ := strconv.Atoi(place[1]) // a number that is too large is in no text
	column, _ := strconv.Atoi(place[2])
	if number < 1 || number > len(all) {
		return all
	}
	line := []rune(all[number-1].Before)
	first := min(max(column-1, 0), len(line))
	end := first
	for end < len(line) && !unicode.IsSpace(line[end]) {
		end++
	}
	all[number-1] = editorLine{true, string(line[:first]), string(line[first:end]), string(line[end:])}
	return all
}

// changedLine is a line of the difference between two texts.
type changedLine struct {
	Class  string // "added", "removed", "gap" for lines that are left out, or ""
	Number int    // in the earlier text if it is removed, otherwise in the later one
	Text   string
}

var hunkHeader = regexp.MustCompile(`^@@ -(\d+),\d+ \+(\d+),`)

// changedLines returns the lines that differ, with a few around them.
func changedLines(before, after string) (all []changedLine) {
	whole := func(text string) []byte {
		if text == "" {
			return nil
		}
		return []byte(strings.TrimRight(input.Escape(text, true), "\n") + "\n")
	}
	var old, next int
	inHunk := false
	for line := range strings.Lines(string(diff.Diff("", whole(before), "", whole(after)))) {
		text := strings.TrimSuffix(line[1:], "\n")
		switch header := hunkHeader.FindStringSubmatch(line); {
		case header != nil:
			old, _ = strconv.Atoi(header[1]) // it has only digits
			next, _ = strconv.Atoi(header[2])
			if inHunk {
				all = append(all, changedLine{Class: "gap"})
			}
			inHunk = true
		case !inHunk: // the names of the files
		case line[0] == '-':
			all, old = append(all, changedLine{"removed", old, text}), old+1
		case line[0] == '+':
			all, next = append(all, changedLine{"added", next, text}), next+1
		default:
			all, old, next = append(all, changedLine{"", next, text}), old+1, next+1
		}
	}
	return all
}

// historyData is the changes of the policy or the rules of a network, the latest first.
type historyData struct {
	networkData
	Versions []policyVersion
}

type policyVersion struct {
	admin.ChangeRecord
	admin.FieldChange
}

// policyHistory is the page that shows earlier policies. Going back is a change on the page of the policy.
func policyHistory() *page {
	return &page{
		path: "/networks/{id}/history", template: "history.html", tab: "/networks", show: showHistory,
		manual: "policy.md#go-back-to-an-earlier-policy",
	}
}

func showHistory(q *request) (any, error) {
	const mostVersions, mostRecords = 50, 1 << 20
	if q.session.rights.Limited() {
		const why = "the history is part of the audit log, which needs a login for all networks"
		return nil, &admin.Error{Status: http.StatusForbidden, Why: why}
	}
	n, err := q.network()
	if err != nil {
		return nil, err
	}
	d := &historyData{Network: n, Part: "rules"}
	found, err := admin.FindChanges(q.Context(), q.Source, &admin.ChangeQuery{What: n.ID.String(), Limit: mostRecords})
	for _, r := range found {
		if change := r.Details.RulesOf(n.ID); change != nil && len(d.Versions) < mostVersions {
			d.Versions = append(d.Versions, policyVersion{r, *change})
		}
	}
	return d, err
}

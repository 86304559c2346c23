package policy

import (
	"errors"
	"regexp"
	"strings"
)

// Clause is one statement that somebody reaches somebody, or does not. Its parts are as they were written.
type Clause struct {
	From, To string
	Reaches  bool
	On       string // "": it names no ports
}

const negation = `(?:does not|do not|doesn['’]t|don['’]t|cannot|can['’]t|must not)`

var (
	wholeClause = regexp.MustCompile(`(?i)^(.+?) (?:(` + negation + `) reach|(?:can |must |may )?reach|reaches) (?:(.+) on (.+)|(.+))$`)
	// shortClause takes the target and the ports of the clause before it.
	shortClause = regexp.MustCompile(`(?i)^(.+?) (?:(` + negation + `)|does|do|can)$`)
	listJoint   = regexp.MustCompile(`(?i) ?, ?(?:and |or )?| (?:and|or) `)
)

// ErrNotUnderstood is returned for a text that is not a sentence.
var ErrNotUnderstood = errors.New("it is not understood")

// Clauses reads a sentence. Semicolons separate its clauses.
func Clauses(sentence string) (all []Clause, err error) {
	for part := range strings.SplitSeq(strings.TrimSuffix(strings.TrimSpace(sentence), "."), ";") {
		part = singleSpaced(part)
		whole, short := wholeClause.FindStringSubmatch(part), shortClause.FindStringSubmatch(part)
		switch {
		case part == "" && len(all) > 0:
		case whole != nil:
			all = append(all, Clause{From: whole[1], To: whole[3] + whole[5], Reaches: whole[2] == "", On: whole[4]})
		case short != nil && len(all) > 0:
			last := all[len(all)-1]
			all = append(all, Clause{From: short[1], To: last.To, Reaches: short[2] == "", On: last.On})
		default:
			return nil, ErrNotUnderstood
		}
	}
	return all, nil
}

// List splits a text at commas, "and" and "or".
func List(text string) []string { return listJoint.Split(singleSpaced(text), -1) }

func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }

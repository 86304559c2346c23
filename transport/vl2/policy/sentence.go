// Package policy turns sentences about who reaches whom into the rules and tags of a network:
//
//	tag role is staff or guest
//	staff reaches printer on tcp/9100
//	everybody reaches dns
//	group=admins reach 192.168.7.0/24
//
// All else is dropped. The rules depend on the sentences, and on the routes and services that they name, but on no device. What the
// sentences say about a device is in its tags. So a device that comes or changes needs no configuration but its own.
//
//	sentence.go  the grammar, which the tests of a network share
//	ports.go     what stands after "on"
//	parse.go     reads a policy, and numbers its tags
//	words.go     whom a word means
//	compile.go   makes the rules
//	tags.go      makes the tags of a device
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

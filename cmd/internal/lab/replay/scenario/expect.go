package scenario

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rootd/rootd/cmd/internal/lab/faults"
	"github.com/rootd/rootd/cmd/internal/lab/story"
	"github.com/rootd/rootd/transport/input"
	"github.com/rootd/rootd/transport/problem"
)

const expect = "expect"

// What a story can expect of a step, besides the rules. Each is judged when the step ends.
const (
	AllServed    story.Form = "expect all served within TIME"
	Served       story.Form = "expect DEVICES served within TIME"
	ResetFor     story.Form = "expect reset for REASON"
	NoReset      story.Form = "expect no reset"
	NoResetFor   story.Form = "expect no reset for REASON"
	MeetsLimit   story.Form = "expect limit LIMIT over TIME"
	At           story.Form = "expect DEVICES at SERVERS"
	Direct       story.Form = "expect DEVICES direct to DEVICE"
	Relayed      story.Form = "expect DEVICES relayed to DEVICE"
	HasProblem   story.Form = "expect problem CODE"
	NewLeader    story.Form = "expect new leader of CLUSTER"
	LeaderStays  story.Form = "expect same leader of CLUSTER"
	Election     story.Form = "expect election in CLUSTER"
	FewerPackets story.Form = "expect DEVICES under NUMBER packets a minute"
)

// Expectations describes what a story can expect, in the order in which a line is matched.
func Expectations() []faults.Statement {
	return []faults.Statement{
		{Form: AllServed, About: "no ping, name or request of the crowd is overdue for longer"},
		{Form: Served, About: "the same, for the pings from and to these devices, and their names"},
		{Form: ResetFor, About: "a server sends a [reset](reachability.md#resets) for this reason"},
		{Form: NoReset, About: "no server sends a reset"},
		{Form: NoResetFor, About: "none sends one for this reason"},
		{Form: MeetsLimit, About: "the judge recognizes this [limit](reachability.md#limits) in an outage that is longer"},
		{Form: At, About: "each device relays through one of these servers"},
		{Form: Direct, About: "each device has a direct path to that one"},
		{Form: Relayed, About: "none has"},
		{Form: HasProblem, About: "a server lists this [problem](../problems.md)"},
		{Form: NewLeader, About: "another server leads than before the step"},
		{Form: LeaderStays, About: "the same one leads"},
		{Form: Election, About: "a new term has begun, whoever leads now"},
		{Form: FewerPackets, About: "each device sends and gets fewer packets, from and to all roots together"},
	}
}

// Expectation is a line of a story that says what must hold.
type Expectation struct {
	Line story.Line
	Form story.Form
	Args story.Args
}

func formsOf(statements []faults.Statement) (forms []story.Form) {
	for _, s := range statements {
		forms = append(forms, s.Form)
	}
	return forms
}

func (p *Plan) readExpectation(line story.Line) (Expectation, error) {
	if line.After > 0 {
		return Expectation{}, line.Errorf("an expectation is judged when its step ends: write \"watch for %v\" above it", line.After)
	}
	forms := formsOf(Expectations())
	i, args, err := story.Find(forms, line, p.checkWord)
	return Expectation{Line: line, Form: forms[i], Args: args}, err
}

func (p *Plan) checkWord(placeholder, word string) error {
	var known []string
	switch placeholder {
	case "REASON", "REASONS": // only a member knows them, so the world checks these
		return nil
	case "NUMBER":
		_, err := ParseNumber(word)
		return err
	case "LIMIT":
		for _, l := range faults.Limits() {
			known = append(known, l.Name)
		}
	case "CODE":
		for _, kind := range problem.Kinds() {
			known = append(known, kind.Code)
		}
	default:
		return p.CheckWord(placeholder, word)
	}
	if slices.Contains(known, word) {
		return nil
	}
	return story.Unknown(strings.ToLower(placeholder), word, known)
}

// ParseNumber reads a number of a story.
func ParseNumber(word string) (float64, error) {
	n, err := strconv.ParseFloat(word, 64)
	if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
		return 0, fmt.Errorf("%q is not a number: write it as 200 or 0.5", input.Clip(word))
	}
	return n, nil
}

// Package story reads and writes the text of a story: a set-up, the faults, and what must hold by when.
//
//	# Comments begin with a number sign.
//	servers a1 a2 a3
//	device laptop{1..3} with near=a1 pings=nas
//	device nas with near=a2
//
//	kill a1
//	after 3s close-port a3
//	expect all served within 10s
//
// The first paragraph is the set-up. Each further one is a step. This package knows no statement: the packages that carry them out
// declare a [Form] for each.
package story

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rootd/rootd/transport/human"
	"github.com/rootd/rootd/transport/input"
)

// Story is a set-up and its steps.
type Story struct {
	Setup []Line
	Steps []Step
}

// Step is a paragraph. Its lines run in order, and the rules judge what follows.
type Step struct {
	Title string // the comment above its first line
	Lines []Line
}

// Line is one statement.
type Line struct {
	Number int           // in its file; 0: a program has made it
	After  time.Duration // the pause before it
	Words  []string
}

// The limits of a story.
const (
	MostBytes = 4 << 20
	mostWords = 10_000 // of a line, after ranges are expanded
)

// Say returns the line that has these words. A slice of strings gives several words.
func Say(words ...any) Line {
	var l Line
	for _, word := range words {
		if several, ok := word.([]string); ok {
			l.Words = append(l.Words, several...)
		} else {
			l.Words = append(l.Words, strings.Fields(fmt.Sprint(word))...)
		}
	}
	return l
}

// Later returns the line with a pause before it.
func (l Line) Later(after time.Duration) Line {
	l.After = after
	return l
}

func (l Line) String() string {
	text := strings.Join(l.Words, " ")
	if l.After > 0 {
		return fmt.Sprintf("after %v %s", l.After, text)
	}
	return text
}

// Errorf returns an error that names the line.
func (l Line) Errorf(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if l.Number == 0 {
		return fmt.Errorf("%q: %w", l, err)
	}
	return fmt.Errorf("line %d: %w", l.Number, err)
}

// String returns the text that [Parse] reads.
func (s *Story) String() string {
	var text strings.Builder
	for _, l := range s.Setup {
		fmt.Fprintln(&text, l)
	}
	for _, step := range s.Steps {
		text.WriteString("\n")
		if step.Title != "" {
			fmt.Fprintln(&text, "#", step.Title)
		}
		for _, l := range step.Lines {
			fmt.Fprintln(&text, l)
		}
	}
	return text.String()
}

// Parse reads a story.
func Parse(file []byte) (*Story, error) {
	if len(file) > MostBytes {
		return nil, fmt.Errorf("the story has %s, and may have %s: split it", human.Bytes(len(file)), human.Bytes(MostBytes))
	}
	text, err := input.Text(file)
	if err != nil {
		return nil, err
	}
	paragraphs, err := parseParagraphs(text)
	if err != nil {
		return nil, err
	}
	if len(paragraphs) < 2 {
		return nil, errors.New("the story has no step: write the set-up, an empty line, and then the faults")
	}
	return &Story{Setup: paragraphs[0].Lines, Steps: paragraphs[1:]}, nil
}

// parseParagraphs leaves out those that have only comments.
func parseParagraphs(text string) ([]Step, error) {
	paragraphs := []Step{{}}
	for i, raw := range strings.Split(text, "\n") {
		present := &paragraphs[len(paragraphs)-1]
		statement, comment, hasComment := strings.Cut(raw, "#")
		words := strings.Fields(statement)
		switch {
		case len(words) > 0:
			l, err := parseLine(i+1, words)
			if err != nil {
				return nil, err
			}
			present.Lines = append(present.Lines, l)
		case !hasComment:
			paragraphs = append(paragraphs, Step{})
		case present.Title == "" && len(present.Lines) == 0:
			present.Title = strings.Join(strings.Fields(comment), " ")
		}
	}
	return slices.DeleteFunc(paragraphs, func(p Step) bool { return len(p.Lines) == 0 }), nil
}

func parseLine(number int, words []string) (l Line, err error) {
	l.Number = number
	if words[0] == "after" {
		if len(words) < 3 || words[2] == "after" {
			return l, l.Errorf("after needs a time and one statement, as in: after 3s kill a1")
		}
		l.After, err = ParseTime(words[1])
		if err != nil {
			return l, l.Errorf("%w", err)
		}
		words = words[2:]
	}
	for _, word := range words {
		l.Words, err = appendExpanded(l.Words, word)
		if err != nil {
			return l, l.Errorf("%w", err)
		}
	}
	return l, nil
}

// ParseTime reads a time that is not negative.
func ParseTime(word string) (time.Duration, error) {
	d, err := human.ParseShortDuration(word)
	if err != nil || d < 0 {
		return 0, fmt.Errorf("%q is not a time: write it as 500ms, 3s or 2m", input.Clip(word))
	}
	return d, nil
}

var numberRange = regexp.MustCompile(`^([^{}]+)\{([0-9]{1,6})\.\.([0-9]{1,6})\}$`)

// appendExpanded appends a word. For laptop{1..3}, it appends three.
func appendExpanded(words []string, word string) ([]string, error) {
	if !strings.ContainsAny(word, "{}") {
		return append(words, word), nil
	}
	parts := numberRange.FindStringSubmatch(word)
	if parts == nil {
		return nil, fmt.Errorf("%q is not a range: write it as laptop{1..5}", input.Clip(word))
	}
	first, _ := strconv.Atoi(parts[2]) // the pattern admits only digits
	last, _ := strconv.Atoi(parts[3])
	if first > last || len(words)+last-first >= mostWords {
		return nil, fmt.Errorf("%q must count upwards, and a line may have %s words", input.Clip(word), human.Count(mostWords))
	}
	for n := first; n <= last; n++ {
		words = append(words, parts[1]+strconv.Itoa(n))
	}
	return words, nil
}

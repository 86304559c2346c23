package story

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"
)

const sample = `# About the story.

servers a1 a2
device laptop{1..2} with near=a1 # both

# The server dies.
# Nobody repairs it.
kill a1
after 1.5s sleep laptop1
`

var ignoreNumbers = cmpopts.IgnoreFields(Line{}, "Number")

func TestParse(t *testing.T) {
	want := &Story{
		Setup: []Line{Say("servers a1 a2"), Say("device", []string{"laptop1", "laptop2"}, "with near=a1")},
		Steps: []Step{{Title: "The server dies.", Lines: []Line{Say("kill a1"), Say("sleep laptop1").Later(1500 * time.Millisecond)}}},
	}
	for name, text := range map[string]string{
		"clean":                     sample,
		"from Windows":              "\ufeff" + strings.ReplaceAll(sample, "\n", "\r\n"),
		"with tabs":                 strings.ReplaceAll(sample, " ", "\t"),
		"with blanks in each line":  strings.ReplaceAll(sample, "\n", "  \n "),
		"without a last line break": strings.TrimSpace(sample),
		"with further empty lines":  strings.ReplaceAll(sample, "\n\n", "\n\n\n") + "\n",
	} {
		got, err := Parse([]byte(text))
		if diff := cmp.Diff(want, got, ignoreNumbers); err != nil || diff != "" {
			t.Errorf("%s: %v (-want +got):\n%s", name, err, diff)
		}
	}
}

func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"servers a1\nkill a1":            "has no step",
		"x\n\nafter 3s":                  "line 3: after needs a time and one statement",
		"x\n\nafter 3s after 1s kill a1": "line 3: after needs a time and one statement",
		"x\n\nafter soon kill a1":        `line 3: "soon" is not a time`,
		"x\n\nafter -1s kill a1":         `line 3: "-1s" is not a time`,
		"x\n\nsleep laptop{1-5}":         "is not a range",
		"x\n\nsleep laptop{5..1}":        "must count upwards",
		"x\n\nsleep laptop{1..999999}":   "10,000 words",
		strings.Repeat("x", MostBytes+1): "split it",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40q: %v, want an error with %q", text, err, want)
		}
	}
}

func TestFind(t *testing.T) {
	forms := []Form{"kill SERVERS", "cut MACHINES from MACHINES", "watch for TIME", "repair"}
	noPrinter := func(_, word string) error {
		if word == "printer" {
			return errors.New("no printer")
		}
		return nil
	}
	for text, want := range map[string]Args{
		"kill a1 a2": {{"a1", "a2"}}, "cut a1 from b1 b2": {{"a1"}, {"b1", "b2"}}, "watch for 3s": {{"3s"}}, "repair": nil,
	} {
		i, got, err := Find(forms, Say(text), noPrinter)
		if err != nil || !strings.HasPrefix(text, forms[i].Verb()) || !cmp.Equal(got, want) {
			t.Errorf("%s: form %d with %q, error %v", text, i, got, err)
		}
	}
	for text, want := range map[string]string{
		"kill":            "write it as: kill SERVERS",
		"cut from a1":     "write it as: cut MACHINES from MACHINES",
		"watch for 3s 4s": "write it as: watch for TIME",
		"repair a1":       "write it as: repair",
		"Kill a1":         "did you mean kill?",
		"explode a1":      "choose from cut, kill, repair, watch",
		"kill a1 printer": "no printer",
	} {
		if _, _, err := Find(forms, Say(text), noPrinter); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", text, err, want)
		}
	}
}

func TestWhatIsWrittenIsRead(t *testing.T) {
	word := rapid.StringMatching(`[b-z][a-z0-9=,%()-]{0,8}`)
	line := rapid.Custom(func(t *rapid.T) Line {
		after := time.Duration(rapid.Int64Range(0, 200_000).Draw(t, "ms")) * time.Millisecond
		return Line{After: after, Words: rapid.SliceOfN(word, 1, 4).Draw(t, "words")}
	})
	step := rapid.Custom(func(t *rapid.T) Step {
		return Step{Title: rapid.StringMatching(`([a-z#]+( [a-z]+)?)?`).Draw(t, "title"), Lines: rapid.SliceOfN(line, 1, 3).Draw(t, "lines")}
	})
	rapid.Check(t, func(t *rapid.T) {
		want := &Story{Setup: rapid.SliceOfN(line, 1, 3).Draw(t, "set-up"), Steps: rapid.SliceOfN(step, 1, 3).Draw(t, "steps")}
		got, err := Parse([]byte(want.String()))
		if diff := cmp.Diff(want, got, ignoreNumbers); err != nil || diff != "" {
			t.Fatalf("%v (-want +got):\n%s", err, diff)
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(sample))
	f.Fuzz(func(t *testing.T, file []byte) {
		s, err := Parse(file)
		if err != nil {
			return
		}
		for _, step := range append(s.Steps, Step{Lines: s.Setup}) {
			for _, l := range step.Lines {
				if l.Number < 1 || l.After < 0 || len(l.Words) == 0 {
					t.Fatalf("the line %#v", l)
				}
				_, _, _ = Find([]Form{"cut MACHINES from MACHINES"}, l, func(_, _ string) error { return nil }) // it must not panic
			}
		}
	})
}

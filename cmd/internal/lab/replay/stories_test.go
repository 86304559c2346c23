package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

const smallStory = "device pc with names\n\nkill a1\n"

// runsOf describes the runs that a command line makes of some stories.
func runsOf(line ...string) (string, error) {
	folder := fstest.MapFS{
		"faults/kill.txt":     {Data: []byte(smallStory)},
		"resets/failover.txt": {Data: []byte("needs failover\n" + smallStory)},
		"open/crash.txt":      {Data: []byte(smallStory)},
	}
	o, err := parse(line, io.Discard)
	if err != nil {
		return "", err
	}
	stories, err := o.chooseStories(folder)
	var runs []string
	for _, run := range o.storyRuns(stories) {
		text := fmt.Sprintf("%s %d", filepath.Base(run.stories), run.Seed)
		for _, reason := range run.Without {
			text += " without " + reason
		}
		if run.mustFail {
			text += " must fail"
		}
		runs = append(runs, text)
	}
	return strings.Join(runs, ", "), err
}

func TestChoiceOfStories(t *testing.T) {
	for line, want := range map[string]string{
		"-stories all":                           "kill 1, crash 1 must fail, failover 1, failover 1 without failover must fail",
		"-stories faults/ -seeds 3-4":            "kill 3, kill 4",
		"-stories kill,open":                     "kill 1, crash 1 must fail",
		"-stories open/crash.txt":                "crash 1",
		"-stories failover -without peer_roamed": "failover 1 without peer_roamed",
		"-stories failover -device pc":           "failover 1",
	} {
		if got, err := runsOf(strings.Fields(line)...); err != nil || got != want {
			t.Errorf("%s: %s, %v; want %s", line, got, err, want)
		}
	}
	for line, want := range map[string]string{"-stories faults/kil": "faults/kill", "-stories ,": "no story", "-stories all -device pc": "one story"} {
		if _, err := runsOf(strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", line, err, want)
		}
	}
}

func TestStoryInAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "my story.txt")
	inUTF16 := "\xff\xfe" + strings.Join(strings.Split(smallStory, ""), "\x00") + "\x00"
	for text, isStory := range map[string]bool{
		smallStory: true, "\ufeff" + strings.ReplaceAll(smallStory, "\n", "\r\n"): true, inUTF16: true,
		"": false, "# only a comment\n": false, smallStory + strings.Repeat("# long\n", 1<<20): false,
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := runsOf("-stories", file); (err == nil) != isStory || (isStory && got != "my story.txt 1") {
			t.Errorf("%.40q: %s, %v", text, got, err)
		}
	}
}

package faults

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/rootd/rootd/cmd/internal/lab/story"
)

// deafMachines confirm each order, and carry out none.
type deafMachines struct{}

func (deafMachines) Kill(...*Member) error                          { return nil }
func (deafMachines) Stop(*Member) error                             { return nil }
func (deafMachines) Start(*Member) error                            { return nil }
func (deafMachines) Freeze(*Member, bool) error                     { return nil }
func (deafMachines) Upgrade(context.Context, *Member) error         { return nil }
func (deafMachines) ReplaceEndpoint(context.Context, *Member) error { return nil }
func (deafMachines) Renumber(context.Context, string) error         { return nil }
func (deafMachines) Move(context.Context, *Device) error            { return nil }
func (deafMachines) Suspend(context.Context, *Device, bool) error   { return nil }
func (deafMachines) StopClient(*Device)                             {}
func (deafMachines) StartClient(*Device) error                      { return nil }
func (deafMachines) SetAccess(context.Context, *Device, bool) error { return nil }
func (deafMachines) AwaitWhole(context.Context) error               { return nil }
func (deafMachines) Reports(context.Context) []string               { return nil }

func trialOf(seed uint64, l Layout) *Trial {
	t := New(Options{Seed: seed, Machines: deafMachines{}, Wait: time.Minute, Log: io.Discard, Diary: io.Discard})
	for _, plan := range l.Members {
		t.AddMember(plan).State.Down = false
	}
	for _, plan := range l.Devices {
		t.AddDevice(plan, "1.14").Via = t.Members[0]
	}
	return t
}

// smallTrial has the members a1, a2 and b1. The devices laptop, phone and nas are at a1.
func smallTrial() *Trial {
	return trialOf(1, Layout{
		Members: []MemberPlan{{Name: "a1", Cluster: Alice}, {Name: "a2", Cluster: Alice}, {Name: "b1", Cluster: Bob}},
		Devices: []DevicePlan{{Name: "laptop", IPv4: at(0, 0)}, {Name: "phone", IPv4: at(0, 0), IPv6: at(0, 0)}, {Name: "nas", IPv4: at(0, 0)}},
	})
}

// linesOf reads statements that are separated by semicolons.
func linesOf(t *testing.T, statements string) (lines []story.Line) {
	t.Helper()
	s, err := story.Parse([]byte("servers a1\n\n" + strings.ReplaceAll(statements, "; ", "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return s.Steps[0].Lines
}

func tryStatements(t *testing.T, trial *Trial, statements string) error {
	t.Helper()
	a, err := trial.Prepare(t.Context(), linesOf(t, statements)...)
	if err != nil {
		return err
	}
	return a.Do()
}

func carryOut(t *testing.T, trial *Trial, statements string) {
	t.Helper()
	if statements == "" {
		return
	}
	if err := tryStatements(t, trial, statements); err != nil {
		t.Fatal(err)
	}
}

func TestWrongStatements(t *testing.T) {
	for statements, want := range map[string]string{
		"kil a1":                         "kill",
		"kill laptop":                    "laptop",
		"kill a3":                        "a3",
		"sleep a1":                       "a1",
		"lose 130% between a1 and a2":    "130%",
		"heal":                           "no such fault to end",
		"kill a1; start a2":              "no such fault to end",
		"kill a1; freeze a1":             "end it first, with start",
		"sleep laptop; restart laptop":   "end it first, with wake",
		"renumber a1":                    "has no router",
		"restart-router laptop":          "only the simulator",
		"at alice rootctl server status": "only the simulator",
	} {
		if err := tryStatements(t, smallTrial(), statements); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error with %q", statements, err, want)
		}
	}
}

// A failing seed is written out with these lines, so a story must be able to have each of them.
func TestEachFaultIsAStory(t *testing.T) {
	l := Layout{Members: MemberPlans(), Devices: append(DevicePlans(), GatewayPlans(2)...)}
	for seed := range uint64(20) {
		for _, f := range History(seed, All(), len(All())) {
			written := story.Story{Setup: []story.Line{story.Say("servers a1")}, Steps: trialOf(seed, l).plan(f)}
			read, err := story.Parse([]byte(written.String()))
			if err != nil || len(read.Steps) != len(written.Steps) {
				t.Fatalf("seed %d, %s: %v\n%v", seed, f.Name, err, &written)
			}
			for _, step := range read.Steps {
				if err := l.Check(step.Lines); err != nil {
					t.Errorf("seed %d, %s: %v", seed, f.Name, err)
				}
			}
		}
	}
}

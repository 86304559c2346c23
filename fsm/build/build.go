// Package build describes this binary: its version, the commit it was made from, and the feature level it
// understands. The linker sets the version (-X) in releases; everything else is what the Go tool chain recorded. Any
// goroutine may use it.
package build

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

// FeatureLevel counts the kinds of log entries and messages between members that this binary understands. A cluster
// uses only what the lowest level among its members allows. It grows by one with each release that adds such kinds, or that
// writes the state in a form that older software cannot read. Level 2 added snapshots of version 4, level 3 virtual networks,
// level 4 requests that take effect once and whole, level 5 records. docs/internals/rolling-upgrades.md lists them all.
const FeatureLevel = 8

// version is set by make with -ldflags "-X github.com/rootd/rootd/fsm/build.version=1.2.3". It is never
// assigned in code.
var version string

// Info is what `version` prints.
type Info struct {
	Version      string `json:"version"` // "devel" if nothing is known
	Commit       string `json:"commit,omitempty"`
	Modified     bool   `json:"modified,omitempty"` // built from a tree with changes
	Go           string `json:"go"`
	Platform     string `json:"platform"`
	FeatureLevel int    `json:"feature_level"`
}

// Current returns the Info of the running binary.
func Current() Info {
	recorded, ok := debug.ReadBuildInfo()
	if !ok {
		recorded = &debug.BuildInfo{}
	}
	return describe(version, recorded)
}

func describe(version string, recorded *debug.BuildInfo) Info {
	i := Info{Version: version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH, FeatureLevel: FeatureLevel}
	for _, s := range recorded.Settings {
		switch s.Key {
		case "vcs.revision":
			i.Commit = s.Value[:min(12, len(s.Value))]
		case "vcs.modified":
			i.Modified = s.Value == "true"
		}
	}
	if m := recorded.Main.Version; version == "" && i.Commit == "" && m != "(devel)" {
		i.Version = m // go install MODULE@VERSION: there is no linker flag and no checkout
	}
	i.Version = cmp.Or(strings.TrimPrefix(i.Version, "v"), "devel")
	return i
}

// String returns one line: "1.2.3 (0123456789ab, go1.26.8, linux/amd64, feature level 3)".
func (i Info) String() string {
	commit := ""
	if i.Commit != "" && i.Modified {
		commit = i.Commit + "+changes, "
	} else if i.Commit != "" {
		commit = i.Commit + ", "
	}
	return fmt.Sprintf("%s (%s%s, %s, feature level %d)", i.Version, commit, i.Go, i.Platform, i.FeatureLevel)
}

package program

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/semver"
)

// Program is one build of rootd.
type Program struct {
	Digest    string    `json:"digest"` // SHA-256 of the executable, hexadecimal
	Version   string    `json:"version"`
	Feature   int       `json:"feature"`            // highest feature level that it understands
	Committed time.Time `json:"committed,omitzero"` // time of its commit, if the build recorded it
}

// described matches what git describe adds to a tag: the number of commits since, and the last of them.
var described = regexp.MustCompile(`^(.*)-([0-9]+)-g[0-9a-f]+$`)

// release returns the semantic version of a program, and the number of commits after it. It returns "" if the program has none.
func (p Program) release() (version string, commits int) {
	version = "v" + strings.TrimSuffix(p.Version, "-dirty")
	if m := described.FindStringSubmatch(version); m != nil {
		version = m[1]
		commits, _ = strconv.Atoi(m[2]) // too many digits count as the largest number
	}
	if !semver.IsValid(version) || strings.Count(version, ".") < 2 { // a commit may consist of digits
		return "", 0
	}
	return version, commits
}

// Compare returns -1 if p is older than other, +1 if it is newer, and 0 if neither is known. A higher feature level is always newer. Then
// the versions decide, or for builds without one, the times of their commits.
func (p Program) Compare(other Program) int {
	if order := cmp.Compare(p.Feature, other.Feature); order != 0 {
		return order
	}
	a, afterA := p.release()
	b, afterB := other.release()
	switch {
	case a != "" && b != "":
		return cmp.Or(semver.Compare(a, b), cmp.Compare(afterA, afterB))
	case p.Committed.IsZero() || other.Committed.IsZero():
		return 0
	}
	return p.Committed.Compare(other.Committed)
}

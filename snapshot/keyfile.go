package snapshot

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"filippo.io/age"

	"github.com/rootd/rootd/transport/input"
)

var secretKeyPattern = regexp.MustCompile(`AGE-SECRET-KEY-(PQ-)?1[0-9A-Z]+`)

// ParseKey reads the text of a file of age identities (AGE-SECRET-KEY-1...), as age-keygen writes it. It also reads a key that has come
// back from a password manager or a terminal: with blanks or quotes around it, wrapped, or on one line with the comments of its file.
// Errors do not quote the text.
func ParseKey(file string) (Key, error) {
	text, err := input.Text([]byte(file))
	if err != nil {
		return Key{}, fmt.Errorf("key file: %w", err)
	}
	var lines []string
	for line := range strings.Lines(text) {
		word, _ := input.Word([]byte(line)) // it is text
		lines = append(lines, word)
	}
	if ids, err := age.ParseIdentities(strings.NewReader(strings.Join(lines, "\n"))); err == nil {
		return Key{ids}, nil
	}
	// The line breaks or the case are not the original ones. A key has a checksum, so a wrong reading is refused.
	for _, separator := range []string{"\n", ""} {
		keys := secretKeyPattern.FindAllString(strings.ToUpper(strings.Join(lines, separator)), -1)
		if ids, err := age.ParseIdentities(strings.NewReader(strings.Join(keys, "\n"))); err == nil {
			return Key{ids}, nil
		}
	}
	if secretKeyPattern.MatchString(strings.ToUpper(text)) {
		return Key{}, errors.New("key file: the key in it is incomplete or has a wrong character")
	}
	return Key{}, errors.New("key file: no identities of age (AGE-SECRET-KEY-1...) in it")
}
